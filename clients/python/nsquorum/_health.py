"""How a worker is doing."""

import logging
from dataclasses import dataclass
from typing import Literal

from ._failures import Failure, Kind
from ._outcomes import Error, Refused, Unavailable
from ._polls import Polls
from ._settings import Node

log = logging.getLogger("nsquorum")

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
        self.polls = Polls()
        self._name = name
        self._node_count = node_count
        self._is_patient = is_patient
        self._has_been_served = False
        # Each node's latest failure since any node has answered.
        self._failures: dict[Node, Kind] = {}

    def outlasts_denials(self) -> bool:
        return self._is_patient and self._has_been_served

    def note_answer(self, sent: dict[str, str]) -> None:
        self.polls.note_answered(sent)
        self.state = "working"
        self._has_been_served = True
        self._failures.clear()

    def note_failure(self, node: Node, failure: Failure, sent: dict[str, str]) -> None:
        """The failure of one node among several changes no state."""
        if failure.may_have_stored:
            self.polls.note_unanswered(sent)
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
