"""Moves stock NSQ to nsquorum and checks every message."""

import argparse
import os
import pathlib
import sys
import tempfile
import traceback

import fleet
import imports
from harness.checks import Failed, print_repeat
from harness.processes import stop_all


def main():
    arguments = argparse.ArgumentParser(description=__doc__)
    arguments.add_argument("--binary", default=os.environ["NSQUORUM_BIN"], help="nsquorum")
    arguments.add_argument("--nsqd", default=os.environ["STOCK_PROGRAMS"] + "/nsqd", type=pathlib.Path, help="stock nsqd; the other programs lie beside it")
    arguments.add_argument("--count", type=int, default=3000, help="messages of the larger topic (100,000 in full)")
    arguments.add_argument("--nodes", type=int, choices=(1, 3), default=1, help="of nsquorum")
    arguments.add_argument("--part", choices=("imports", "fleet"), help="only this")
    options = arguments.parse_args()
    if options.count < 300:
        arguments.error("--count is at least 300")
    with tempfile.TemporaryDirectory(prefix="nsquorum-migration-") as folder:
        try:
            if options.part != "fleet":
                part = "imports"
                imports.run(options, pathlib.Path(folder))
            if options.part != "imports":
                part = "fleet"
                fleet.run(options, pathlib.Path(folder), imports)
        except Exception as failed:
            for log in sorted(pathlib.Path(folder).glob("*.log")):
                print(f"--- {log.name}\n{log.read_text(errors='replace')[-1500:]}", file=sys.stderr)
            if not isinstance(failed, Failed):
                traceback.print_exc()
            print(f"FAILED: {failed}", file=sys.stderr)
            print_repeat("tests/run", "tests/nsq/stock/migration/driver.py", "--nodes", options.nodes, "--count", options.count, "--part", part)
            return 1
        finally:
            stop_all()
    return 0


if __name__ == "__main__":
    sys.exit(main())
