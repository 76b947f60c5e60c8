"""Usage: tests/run tests/releases/main.py COMMAND

data [RELEASE [CASE]]    open the directories that each earlier release wrote, and compare their contents
data newest|older        the same for only the newest release, or for all others
interface                check that the program still offers what the newest release documented
libraries                check that the libraries still have the names and signatures of the newest release
survey PART              print the facts that one part of the survey finds
record DIR COMMIT        record PROGRAM, built from COMMIT, and the libraries into the new folder DIR
"""

import re
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NoReturn

from harness import network
from harness.checks import Failed
from harness.repository import ROOT

import data_check
import data_record
import interface
import libraries

HERE = Path(__file__).resolve().parent
RECORDED_SOURCES = ("clients", "README.md", "docs")


def record(release: Path, revision: str, scratch: Path) -> bool:
    if release.exists() or not network.is_private():
        raise Failed("recording needs a folder that does not exist yet, and a network namespace")
    previous = releases()[-1]
    commit = subprocess.check_output(["git", "-C", str(HERE), "rev-parse", f"{revision}^{{commit}}"], text=True)
    if subprocess.run(["git", "-C", str(ROOT), "diff", "--quiet", revision, "--", *RECORDED_SOURCES]).returncode != 0:
        raise Failed(f"the libraries or the docs differ from {revision}: record in a checkout that has the release's")
    release.mkdir()
    (release / "commit").write_text(commit)
    libraries.record(release)
    interface.record(release, previous, scratch)
    data_record.record(release, scratch)
    return data_check.check([release], scratch)


def numbers_in_name(release: Path) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", release.name)]


def releases(name: str = "*") -> list[Path]:
    """The newest release comes last."""
    found = sorted((path.parent for path in HERE.glob(f"{name}/commit")), key=numbers_in_name)
    if not found:
        raise Failed(f"{HERE / name} is no folder of a release")
    return found


def dispatch(arguments: list[str], scratch: Path) -> bool:
    match arguments:
        case ["data"]:
            return data_check.check(releases(), scratch)
        case ["data", "newest"]:
            return data_check.check(releases()[-1:], scratch)
        case ["data", "older"]:
            return data_check.check(releases()[:-1], scratch)
        case ["data", release]:
            return data_check.check(releases(release), scratch)
        case ["data", release, case]:
            return data_check.check(releases(release), scratch, case)
        case ["interface"]:
            return interface.check(releases()[-1], scratch)
        case ["libraries"]:
            return libraries.check(releases()[-1])
        case ["survey", part]:
            return interface.print_part(part, scratch)
        case ["record", folder, revision]:
            return record(Path(folder), revision, scratch)
    exit_with_usage()


def exit_with_usage() -> NoReturn:
    print(__doc__, file=sys.stderr)
    sys.exit(2)


def main(arguments: list[str]) -> int:
    network.enter_private()
    sys.stdout.reconfigure(line_buffering=True, write_through=False)  # whole lines, also from several processes
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with tempfile.TemporaryDirectory(prefix="nsquorum-releases-") as scratch:
        try:
            return 0 if dispatch(arguments, Path(scratch)) else 1
        except Failed as failure:
            print(f"FAILED: {failure}")
            return 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
