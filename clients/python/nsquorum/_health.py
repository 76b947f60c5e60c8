"""How a worker is doing."""

import logging
from dataclasses import dataclass
from typing import Literal

from ._outcomes import Error, Refused

log = logging.getLogger("nsquorum")

State = Literal["starting", "working", "unreachable", "denied", "stuck", "stopped"]


@dataclass(frozen=True)
class Health:
    """What a probe needs to know about a worker. It is `stuck` while every place has lost its lease."""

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
        self._failures_in_a_row = 0
        self._denials = 0

    def outlasts_denials(self) -> bool:
        return self._is_patient and self._has_been_served

    def note_answer(self) -> None:
        self.state = "working"
        self._has_been_served = True
        self._failures_in_a_row = 0
        self._denials = 0

    def note_failure(self, error: Error) -> None:
        """`Refused` stands for a denial. The failure of one node among several changes no state."""
        self.last_error = error
        self._failures_in_a_row += 1
        if isinstance(error, Refused):
            self._denials += 1
            if self._denials > self._node_count / 2 and self.state != "denied":
                self.state = "denied"
                if self.outlasts_denials():
                    log.warning("the worker of %s is denied, and keeps trying: %s", self._name, error)
        elif self._failures_in_a_row - self._denials >= self._node_count:
            self.state = "unreachable"
