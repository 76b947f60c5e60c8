"""The previous release's interface.txt and libraries.txt, and the accepted differences from them: one fact a line."""

from pathlib import Path

from harness.checks import Failed

FILE = "interface.txt"


def read(release: Path, file: str = FILE) -> set[str]:
    facts = set((release / file).read_text().splitlines())
    if not facts:
        raise Failed(f"{release / file} is empty")
    return facts


def write(release: Path, facts: set[str], file: str = FILE) -> None:
    (release / file).write_text("".join(fact + "\n" for fact in sorted(facts)))


def accepted(release: Path) -> set[str]:
    """The facts in COMMIT.known. In its paragraph, each fact needs a comment above it that names the changelog."""
    path = release.parent / f"{(release / 'commit').read_text()[:7]}.known"
    facts = set()
    has_upgrade_step = False
    for line in path.read_text().splitlines():
        if not line:
            has_upgrade_step = False
        elif line.startswith("#"):
            has_upgrade_step |= "CHANGELOG.md" in line
        elif has_upgrade_step:
            facts.add(line)
        else:
            raise Failed(f"{path}: no comment above `{line}` names its upgrade step in CHANGELOG.md")
    return facts
