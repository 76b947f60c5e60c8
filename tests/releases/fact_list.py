"""A release's interface.txt or libraries.txt: one fact a line, sorted."""

from pathlib import Path

from harness.checks import Failed

FILE = "interface.txt"
MARK = "  # withdrawn:"


def read(release: Path, file: str = FILE) -> dict[str, str]:
    """Each fact with the reason why it was withdrawn. The reason is empty for a fact that must still hold."""
    facts = {}
    for line in (release / file).read_text().splitlines():
        fact, mark, reason = line.partition(MARK)
        if mark and not reason.strip():
            raise Failed(f"{release / file}: `{fact}` is withdrawn without a reason")
        facts[fact] = reason.strip()
    if not facts:
        raise Failed(f"{release / file} is empty")
    return facts


def write(release: Path, facts: set[str], file: str = FILE) -> None:
    (release / file).write_text("".join(fact + "\n" for fact in sorted(facts)))


def up_port(kind: str, node: int, offset: int) -> str:
    return f"port up {kind} of node {node}: --base-port + {offset}"
