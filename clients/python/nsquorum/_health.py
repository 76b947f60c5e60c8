"""How a worker is doing."""

import logging
from dataclasses import dataclass
from typing import Literal

from ._outcomes import Error, Refused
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
        self._name = name
        self._node_count = node_count
        self._is_patient = is_patient
        self._has_been_served = False
        # Each node's latest failure since any node has answered.
        self._failures: dict[Node, Error] = {}

    def outlasts_denials(self) -> bool:
        return self._is_patient and self._has_been_served

    def note_answer(self) -> None:
        self.state = "working"
        self._has_been_served = True
        self._failures.clear()

    def note_failure(self, node: Node, error: Error) -> None:
        """`Refused` stands for a denial. The failure of one node among several changes no state."""
        self.last_error = error
        self._failures[node] = error
        denial_count = sum(isinstance(failure, Refused) for failure in self._failures.values())
        if denial_count > self._node_count / 2:
            if self.state != "denied" and self.outlasts_denials():
                log.warning("the worker of %s is denied, and keeps trying: %s", self._name, error)
            self.state = "denied"
        elif len(self._failures) == self._node_count:
            self.state = "unreachable"
