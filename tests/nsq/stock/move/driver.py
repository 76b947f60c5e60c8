"""Runs the move in a temporary folder, and shows the ends of the logs if it fails."""

import argparse
import os
import sys
import tempfile
import traceback
from pathlib import Path

from harness.checks import Failed, print_repeat
from harness.processes import stop_all

from move import Move


def main():
    arguments = argparse.ArgumentParser(description=__doc__)
    arguments.add_argument("--binary", default=os.environ["NSQUORUM_BIN"], help="nsquorum")
    arguments.add_argument(
        "--stock", default=os.environ["STOCK_PROGRAMS"], type=Path, help="the folder with NSQ's own programs"
    )
    options = arguments.parse_args()
    with tempfile.TemporaryDirectory(prefix="nsquorum-move-") as folder:
        try:
            Move(options, Path(folder)).run()
        except Exception as failure:
            for log in sorted(Path(folder).glob("*.log")):
                print(f"--- {log.name}\n{log.read_text(errors='replace')[-1500:]}", file=sys.stderr)
            if not isinstance(failure, Failed):
                traceback.print_exc()
            print(f"FAILED: {failure}", file=sys.stderr)
            print_repeat("tests/run", "tests/nsq/stock/move/driver.py")
            return 1
        finally:
            stop_all()
    return 0


if __name__ == "__main__":
    sys.exit(main())
