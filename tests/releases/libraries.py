"""`main.py libraries`: a program that was written for the libraries of an earlier release still fits those in clients/.

Most facts are offers, which must stay. A fact `SUBJECT requires WHAT` is a demand on the program: a parameter without a
default, or an abstract method. A demand may go, but a subject that the release had may not get another demand.
"""

from pathlib import Path

from harness.checks import Failed

import fact_list
import library_java
import library_python

FILE = "libraries.txt"
REQUIRES = " requires "


def gather() -> set[str]:
    return library_python.facts() | library_java.facts()


def compare(release: Path, facts: set[str]) -> bool:
    recorded = fact_list.read(release, FILE)
    faults = []
    for fact, reason in recorded.items():
        if fact not in facts and not reason and REQUIRES not in fact:
            faults.append(f"gone: {fact}")
    for fact in sorted(facts - recorded.keys()):
        if REQUIRES in fact and fact.partition(REQUIRES)[0] in recorded:
            faults.append(f"new demand: {fact}")
    for fault in faults:
        print(f"FAILED: {release.name}: {fault}")
    print(f"{release.name}: {len(recorded)} facts of the libraries, {len(faults)} broken")
    return not faults


def check(releases: list[Path]) -> bool:
    with_libraries = [release for release in releases if (release / FILE).exists()]
    if releases[-1] not in with_libraries:
        raise Failed(f"{releases[-1]} lacks {FILE}")
    facts = gather()
    return all([compare(release, facts) for release in with_libraries])


def record(release: Path) -> None:
    fact_list.write(release, gather(), FILE)
