"""Asks every caller's requests, and compares the answers with the tables in answers/, or records them.

Each caller gets a new node. So no row depends on another caller's changes, and the audit trail's limits begin anew.
"""

import argparse
import difflib
import sys
import tempfile
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

from harness.checks import print_repeat

import table
from configurations import CONFIGURATIONS
from credentials import write_credentials
from questions import AUDITED, QUESTIONS
from session import Session
from sites import running_site
from trail import Trail

ANSWERS = Path(__file__).parent / "answers"
NODES_AT_ONCE = 6


def answers_of(setup, caller, credentials):
    """Returns two dictionaries by question: the plain answers, and the answers with their audit records."""
    with running_site(setup, credentials) as site, Session(site, caller) as session:
        audited = {}
        if setup.has_trail:
            with Session(site, setup.admin) as admin:
                trail = Trail(admin, setup, caller)
                for question in AUDITED:
                    audited[question] = trail.with_records(question, session.ask(question))
        return {question: session.ask(question) for question in QUESTIONS}, audited


def table_of(setups, jobs):
    plain, audited = {}, {}
    for caller, job in jobs.items():
        plain[caller], audited[caller] = job.result()
    lines = table.heading(setups)
    lines += ["", "# Answers", *table.blocks(plain)]
    if any(audited.values()):
        lines += ["", "# Answers with their audit records", *table.blocks(audited)]
    return [f"{line}\n" for line in lines]


def is_as_recorded(name, lines):
    path = ANSWERS / f"{name}.txt"
    recorded = path.read_text().splitlines(keepends=True)
    sys.stdout.writelines(difflib.unified_diff(recorded, lines, f"answers/{path.name}", "the nodes' answers", n=6))
    return recorded == lines


def main():
    parser = argparse.ArgumentParser(prog="tests/run tests/features/access/compare.py", description=__doc__)
    parser.add_argument("--write", action="store_true", help="record the tables")
    parser.add_argument("names", nargs="*", metavar="CONFIGURATION", help=", ".join(CONFIGURATIONS))
    arguments = parser.parse_args()
    for name in arguments.names:
        if name not in CONFIGURATIONS:
            parser.error(f"there is no configuration {name}")

    different = []
    with tempfile.TemporaryDirectory(prefix="access-") as folder, ProcessPoolExecutor(NODES_AT_ONCE) as pool:
        write_credentials(Path(folder))
        jobs = {name: {} for name in arguments.names or CONFIGURATIONS}
        for name in jobs:
            for setup in CONFIGURATIONS[name]:
                for caller in setup.callers:
                    jobs[name][setup.prefix + caller.name] = pool.submit(answers_of, setup, caller, Path(folder))
        for name in jobs:
            lines = table_of(CONFIGURATIONS[name], jobs[name])
            if arguments.write:
                (ANSWERS / f"{name}.txt").write_text("".join(lines))
                print(f"{name}: recorded", flush=True)
            elif is_as_recorded(name, lines):
                print(f"{name}: as recorded", flush=True)
            else:
                different.append(name)
    if different:
        print("The answers have changed. If that is intended, record them:")
        print("    tests/run tests/features/access/compare.py --write")
        print_repeat("tests/run", "tests/features/access/compare.py", *different)
        sys.exit(1)


if __name__ == "__main__":
    main()
