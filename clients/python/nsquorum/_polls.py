"""Names each poll, and reports the polls whose answers were lost, so that their messages come again at once."""

import secrets
from collections import deque

# The server's limit for one request.
REPORTED_MAX = 32
# The messages of a forgotten poll come again when their leases end.
REMEMBERED_MAX = 256
OWN = "X-NSQ-Poll"
UNANSWERED = "X-NSQ-Unanswered"


class Polls:
    def __init__(self) -> None:
        self.unanswered: deque[str] = deque(maxlen=REMEMBERED_MAX)

    def headers_for(self, path: str) -> dict[str, str]:
        # Each try has its own name, so that a delayed report frees no message that a handler has.
        headers = {OWN: secrets.token_hex(8)} if path == "/receive" else {}
        if self.unanswered:
            headers[UNANSWERED] = ",".join(list(self.unanswered)[:REPORTED_MAX])
        return headers

    def note_answered(self, sent: dict[str, str]) -> None:
        for name in sent.get(UNANSWERED, "").split(","):
            if name in self.unanswered:
                self.unanswered.remove(name)

    def note_unanswered(self, sent: dict[str, str]) -> None:
        if OWN in sent:
            self.unanswered.append(sent[OWN])
