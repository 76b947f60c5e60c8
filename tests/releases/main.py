"""Usage: NSQUORUM_BIN=PROGRAM tests/releases/run COMMAND

data          open the directories that each earlier release wrote, and compare their contents
interface     check that all that each earlier release offered is still offered
record DIR    write the data and the interface of PROGRAM into the new folder DIR
"""

import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import data_check
import data_record
import interface
import network
import programs

HERE = Path(__file__).resolve().parent


def record(release: Path, releases: list[Path], scratch: Path) -> bool:
    if release.exists() or not network.is_private():
        raise programs.Fault("recording needs a folder that does not exist yet, and a network namespace")
    commit = subprocess.check_output(["git", "-C", str(HERE), "rev-parse", "HEAD"], text=True)
    release.mkdir()
    (release / "commit").write_text(commit)
    interface.record(release, releases, scratch)
    data_record.record(release, scratch)
    return data_check.check([release], scratch)


def dispatch(arguments: list[str], scratch: Path) -> bool:
    releases = sorted(path.parent for path in HERE.glob("*/commit"))
    if not releases:
        raise programs.Fault(f"{HERE} has no folder of a release")
    if arguments[0] == "record":
        return record(Path(arguments[1]), releases, scratch)
    return {"data": data_check.check, "interface": interface.check}[arguments[0]](releases, scratch)


def main(arguments: list[str]) -> int:
    is_known = arguments in (["data"], ["interface"]) or (len(arguments) == 2 and arguments[0] == "record")
    if not is_known or not os.access(programs.BINARY, os.X_OK) or not programs.BINARY.is_file():
        print(__doc__, file=sys.stderr)
        return 2
    network.enter_private()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with tempfile.TemporaryDirectory(prefix="nsquorum-releases-") as scratch:
        try:
            return 0 if dispatch(arguments, Path(scratch)) else 1
        except programs.Fault as fault:
            print(f"FAILED: {fault}")
            return 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
