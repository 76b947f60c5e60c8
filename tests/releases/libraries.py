"""`main.py libraries`: a program that follows the previous release's docs still fits the libraries in clients/.

Most facts are offers, which must stay. A fact `SUBJECT requires WHAT` is a demand on the program: a parameter without a
default, or an abstract method. A demand may go, but a subject that the release had may not get another demand.
"""

import subprocess
from pathlib import Path

from harness.repository import ROOT

import documented
import fact_list
import library_java
import library_python

FILE = "libraries.txt"
REQUIRES = " requires "
GO_PACKAGES = [ROOT / "clients/go" / folder for folder in (".", "nsquorumotel", "nsquorumtest")]


def go_facts() -> set[str]:
    lister = Path(__file__).resolve().parent / "library_go"
    return set(subprocess.check_output(["go", "run", ".", *GO_PACKAGES], cwd=lister, text=True).splitlines())


def gather() -> set[str]:
    return library_python.facts() | library_java.facts() | go_facts()


def check(release: Path) -> bool:
    recorded = fact_list.read(release, FILE)
    accepted = fact_list.accepted(release)
    facts = gather()
    faults = [f"gone: {fact}" for fact in sorted(recorded - facts - accepted) if REQUIRES not in fact]
    for fact in sorted(facts - recorded - accepted):
        if REQUIRES in fact and fact.partition(REQUIRES)[0] in recorded:
            faults.append(f"new demand: {fact}")
    faults += [f"accepted as a difference, but holds: {fact}" for fact in sorted(accepted & recorded & facts)]
    for fault in faults:
        print(f"FAILED: {release.name}: {fault}")
    print(f"{release.name}: {len(recorded)} facts of the libraries, {len(faults)} broken")
    return not faults


def record(release: Path) -> None:
    facts = gather()
    promised = documented.of_libraries(facts)
    for fact in sorted(facts - promised):
        print(f"not in the docs: {fact}")
    fact_list.write(release, promised, FILE)
