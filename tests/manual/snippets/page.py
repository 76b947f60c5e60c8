"""The fenced blocks of docs/clients.md, by their headings."""

import re
from collections import defaultdict

from harness.repository import ROOT

PAGE = ROOT / "docs" / "clients.md"


def blocks():
    """(heading, language) -> the texts of these blocks, in the page's order."""
    found, heading = defaultdict(list), None
    for match in re.finditer(r"^```(\w*)\n(.*?)^```$|^#+ ([^\n]+)", PAGE.read_text(encoding="utf-8"), re.M | re.S):
        if match[3]:
            heading = match[3]
        else:
            found[heading, match[1]].append(match[2])
    return dict(found)


def snippet(heading, language, index=0):
    return blocks()[heading, language][index]
