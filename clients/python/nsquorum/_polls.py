"""Names each poll, and reports the polls whose answers were lost, so that their messages come again at once."""

import secrets
from collections import deque
from dataclasses import dataclass, field

# The server's limit for one request.
REPORTED_MAX = 32
# The messages of a forgotten poll come again when their leases end.
REMEMBERED_MAX = 256


@dataclass
class PollNames:
    """What one try of a request says about polls."""

    own: str | None = None
    unanswered: list[str] = field(default_factory=list)

    def headers(self) -> dict[str, str]:
        headers = {}
        if self.own:
            headers["X-NSQ-Poll"] = self.own
        if self.unanswered:
            headers["X-NSQ-Unanswered"] = ",".join(self.unanswered)
        return headers


class Polls:
    def __init__(self) -> None:
        self._unanswered: deque[str] = deque(maxlen=REMEMBERED_MAX)

    def has_unanswered(self) -> bool:
        return bool(self._unanswered)

    def names_for(self, path: str) -> PollNames:
        # Each try has its own name, so that a delayed report frees no message that a handler has.
        own = secrets.token_hex(8) if path == "/receive" else None
        return PollNames(own, list(self._unanswered)[:REPORTED_MAX])

    def note_answered(self, names: PollNames) -> None:
        for name in names.unanswered:
            if name in self._unanswered:
                self._unanswered.remove(name)

    def note_unanswered(self, names: PollNames) -> None:
        if names.own:
            self._unanswered.append(names.own)
