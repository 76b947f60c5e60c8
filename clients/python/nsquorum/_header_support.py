"""Whether the cluster stores headers. A client asks before it publishes, because a node of 0.4.0 would drop them."""

import enum
import json
import math
import time
from dataclasses import replace

from ._http import Request, Response, Steps
from ._outcomes import Refused, Unavailable
from ._retries import Call

HEADERS_LEVEL = 15
# How long any answer but YES counts.
CACHE_S = 10


class Support(enum.Enum):
    YES = enum.auto()
    NO = enum.auto()
    HIDDEN = enum.auto()
    """The caller may not read the status, or a forwarding node shows only its own level."""
    UNANSWERED = enum.auto()


def read_support(response: Response) -> Support:
    status = json.loads(response.body)
    if int(status["feature_level"]) < HEADERS_LEVEL:
        return Support.NO
    return Support.HIDDEN if status.get("forward_to") else Support.YES


class HeaderSupport:
    def __init__(self) -> None:
        self._support = Support.UNANSWERED
        self._known_until = -math.inf

    def is_certain(self) -> bool:
        """Only then is a trace context safe. Headers stop a forwarding node whose cluster does not take them."""
        return self._support is Support.YES

    def forget(self) -> None:
        self._known_until = -math.inf

    def require(self, call: Call) -> Steps[None]:
        """For the caller's own headers. If the level is hidden, only the receipt can tell."""
        if time.monotonic() >= self._known_until or self._support is Support.UNANSWERED:
            yield from self._ask(call)
        if self._support is Support.NO:
            raise Refused("UPGRADE_NOT_FINISHED", f"headers need feature level {HEADERS_LEVEL}: upgrade all nodes")

    def inquire(self, call: Call) -> Steps[None]:
        """For a trace context, which must not make a publish fail. Leaves the publish half of its time."""
        now = time.monotonic()
        if now < self._known_until:
            return
        try:
            yield from self._ask(replace(call, deadline=(now + call.deadline) / 2, tries_max=len(call.cluster.nodes)))
        except Unavailable:
            self._note(Support.UNANSWERED)

    def _ask(self, call: Call) -> Steps[None]:
        try:
            self._note((yield from call.ask(Request("GET", "/cluster/status", {}), read_support)))
        except Refused:
            self._note(Support.HIDDEN)

    def _note(self, support: Support) -> None:
        self._support = support
        self._known_until = math.inf if support is Support.YES else time.monotonic() + CACHE_S
