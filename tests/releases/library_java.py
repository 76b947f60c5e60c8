"""The public names and signatures of the Java library, which needs.sh has compiled."""

import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

# In the output of javap.
PUBLIC_TYPE = re.compile(
    r"^public (?P<modifiers>[a-z ]*)(?P<kind>class|interface) (?P<name>\S+)(?P<parents>.*)\{\n(?P<members>(?: .*\n)*)",
    re.MULTILINE,
)
# A caller does not notice these modifiers of a member.
UNNOTICED = re.compile(r"\b(abstract|default|final|synchronized) ")


def type_facts(declaration: re.Match[str]) -> Iterator[str]:
    subject = f"java {declaration['kind']} {declaration['name']}"
    yield subject
    for modifier in ("final", "abstract"):
        if declaration["kind"] == "class" and modifier not in declaration["modifiers"]:
            yield f"{subject} is not {modifier}"
    for parent in re.findall(r"\w+\.[\w.$]+", declaration["parents"]):
        yield f"{subject} is a {parent}"
    for line in declaration["members"].splitlines():
        member = UNNOTICED.sub("", line.strip(" ;"))
        yield f"{subject} has {member}"
        if " abstract " in line:
            yield f"{subject} requires {member}"


def facts() -> set[str]:
    classes = Path(os.environ["LIBRARY_CLASSES"], "nsquorum").rglob("*.class")
    listing = subprocess.check_output(["javap", "-protected", *classes], text=True)
    return {fact for declaration in PUBLIC_TYPE.finditer(listing) for fact in type_facts(declaration)}
