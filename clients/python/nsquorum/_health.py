"""How a worker is doing."""

import logging
import secrets
from collections import deque
from dataclasses import dataclass
from typing import Literal

from ._failures import Failure, Kind
from ._outcomes import Error, Refused, Unavailable
from ._settings import Node

log = logging.getLogger("nsquorum")

# The server's limit for one request.
REPORTED_POLLS_MAX = 32
# The messages of a forgotten poll come again when their leases end.
REMEMBERED_POLLS_MAX = 256
POLL_HEADER = "X-NSQ-Poll"
UNANSWERED_HEADER = "X-NSQ-Unanswered"

State = Literal["starting", "working", "unreachable", "denied", "stuck", "stopped"]


@dataclass(frozen=True)
class Health:
    """What a probe needs to know about a worker. It is `stuck` while the handler of every place seems to hang."""

    state: State
    last_error: BaseException | None = None
    """The error that ended the worker, or else that of its latest failed request, even if it has recovered."""


class Contact:
    """How the nodes have answered a worker's latest requests."""

    def __init__(self, name: str, node_count: int, is_patient: bool) -> None:
        self.state: State = "starting"
        self.last_error: Error | None = None
        # The polls whose answers were lost. Reporting them makes their messages come again at once.
        self.unanswered: deque[str] = deque(maxlen=REMEMBERED_POLLS_MAX)
        self._name = name
        self._node_count = node_count
        self._is_patient = is_patient
        self._has_been_served = False
        # Each node's latest failure since any node has answered.
        self._failures: dict[Node, Kind] = {}

    def outlasts_denials(self) -> bool:
        return self._is_patient and self._has_been_served

    def headers_for(self, path: str) -> dict[str, str]:
        # Each try has its own name, so that a delayed report frees no message that a handler has.
        headers = {POLL_HEADER: secrets.token_hex(8)} if path == "/receive" else {}
        if self.unanswered:
            headers[UNANSWERED_HEADER] = ",".join(list(self.unanswered)[:REPORTED_POLLS_MAX])
        return headers

    def note_answer(self, sent: dict[str, str]) -> None:
        for name in sent.get(UNANSWERED_HEADER, "").split(","):
            if name in self.unanswered:
                self.unanswered.remove(name)
        self.state = "working"
        self._has_been_served = True
        self._failures.clear()

    def note_failure(self, node: Node, failure: Failure, sent: dict[str, str]) -> None:
        """The failure of one node among several changes no state."""
        if failure.may_have_stored and POLL_HEADER in sent:
            self.unanswered.append(sent[POLL_HEADER])
        if failure.kind is Kind.REFUSED:
            return
        self._failures[node] = failure.kind
        if failure.kind is not Kind.OTHER_CLUSTER or set(self._failures.values()) == {Kind.OTHER_CLUSTER}:
            self.last_error = (Refused if failure.kind is Kind.DENIED else Unavailable)(failure.code, failure.detail)
        if list(self._failures.values()).count(Kind.DENIED) > self._node_count / 2:
            if self.state != "denied" and self.outlasts_denials():
                log.warning("the worker of %s is denied, and keeps trying: %s", self._name, self.last_error)
            self.state = "denied"
        elif len(self._failures) == self._node_count:
            self.state = "unreachable"
