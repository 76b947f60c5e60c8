"""Which node gets a request, when it is repeated, and how it ends."""

import contextlib
import logging
import math
import random
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from ._clock import lease_clock
from ._failures import Failure, Kind, is_from_node, of_response, of_silence
from ._health import Contact
from ._http import NoResponse, Request, Response, Send, Sleep, Steps, T
from ._leaders import Leaders
from ._outcomes import Refused, Unavailable
from ._polls import PollNames, Polls
from ._resends import Resends
from ._settings import Node

log = logging.getLogger("nsquorum")

# Above the nodes' --publish-timeout of 5 s: a node cannot drop the publish of a client that has left.
SILENCE_MAX_S = 6
# A large request gets more time, because the system takes its bytes long before the node has them.
UPLOAD_BYTES_PER_S = 1 << 20
PAUSE_FIRST_S = 0.05
PAUSE_MAX_S = 2
# How long one node's Retry-After delays the try at another node.
RETRY_AFTER_ELSEWHERE_MAX_S = 2
# How often a waiting call looks at the budget, and whether it is cancelled.
TICK_S = 0.1
BUDGET_MAX = 20
BUDGET_PER_S = 2
FAILURES_PER_WARNING = 5
PROBE_MAX_S = 1
# A probe leaves most of the call's time to the request itself.
PROBE_SHARE_MAX = 0.25
PING = Request("/ping", {"wait": "false"}, method="GET")
# A forwarding node refuses a request with this header.
SEEKS_LEADER = {"X-NSQ-Seeks-Leader": "true"}


class Budget:
    """Each retry takes a token. Each success adds one, and so does time.

    It has no lock, because a signal handler may publish between any two steps. A race miscounts a few tokens.
    """

    def __init__(self) -> None:
        self._tokens: float = BUDGET_MAX
        self._counted_at = time.monotonic()

    def add(self) -> None:
        if self._tokens < BUDGET_MAX:
            self._tokens += 1

    def take(self) -> bool:
        now = time.monotonic()
        self._tokens = min(BUDGET_MAX, self._tokens + (now - self._counted_at) * BUDGET_PER_S)
        self._counted_at = now
        if self._tokens < 1:
            return False
        self._tokens -= 1
        return True


class Cluster:
    def __init__(self, nodes: list[Node], prefer_leader: bool) -> None:
        self.nodes = nodes
        self.preferred = nodes[0]
        self.resends = Resends()
        self._leaders = Leaders(nodes) if prefer_leader else None
        # How long cancelled requests have waited in all, since the node's latest answer.
        self._waited_in_vain_s = dict.fromkeys(nodes, 0.0)

    def seek_leader(self, topic: str | None, deadline: float) -> Steps[None]:
        """Moves the topic only to an address that answers a ping. Unlike a publish, a ping is safe to abandon."""
        if not self._leaders or not topic:
            return
        now = time.monotonic()
        limit_s = min(PROBE_MAX_S, (deadline - now) * PROBE_SHARE_MAX)
        node = self._leaders.begin_probe(topic) if limit_s > 0 else None
        if not node:
            return
        is_healthy = False
        try:
            send = Send(node, PING.encode(node, SEEKS_LEADER), now + limit_s, limit_s)
            response = yield send
            is_healthy = isinstance(response, Response) and response.status == 200
            if isinstance(response, NoResponse) and send.address:
                node.addresses.note_failure(send.address)
        finally:
            self._leaders.end_probe(topic, node, is_healthy=is_healthy)

    def first_for(self, topic: str | None) -> Node:
        if self._leaders and topic:
            return self._leaders.node_of(topic) or self.preferred
        return self.preferred

    def note_answer(self, topic: str | None, node: Node, response: Response, is_retry: bool) -> None:
        if self._leaders and topic:
            is_led_elsewhere = response.headers.get("x-nsq-not-leader") == "true"
            self._leaders.note_answer(topic, node, is_led_elsewhere=is_led_elsewhere, is_retry=is_retry)

    def note_failure(self, send: Send, failure: Failure) -> None:
        if send.address and failure.blames_address():
            send.node.addresses.note_failure(send.address)
        if failure.kind is not Kind.REFUSED:
            self.skip_in_searches(send.node)

    def skip_in_searches(self, node: Node) -> None:
        if self._leaders:
            self._leaders.skip(node)

    def note_response(self, node: Node) -> None:
        self._waited_in_vain_s[node] = 0

    def note_cancellation(self, send: Send, waited_s: float) -> None:
        """Leaves a hanging node whose callers all give up before it counts as silent, as those of a web server may."""
        node = send.node
        self._waited_in_vain_s[node] += waited_s
        if self._waited_in_vain_s[node] < SILENCE_MAX_S:
            return
        if send.address:
            node.addresses.note_failure(send.address)
        self.skip_in_searches(node)
        if self.preferred is node:
            self.preferred = self.after(node)

    def after(self, node: Node) -> Node:
        return self.nodes[(self.nodes.index(node) + 1) % len(self.nodes)]


@dataclass
class Call:
    """All attempts for one outcome."""

    cluster: Cluster
    budget: Budget
    deadline: float
    is_cancelled: Callable[[], bool] | None = None
    tries_max: float = math.inf
    polls: Polls | None = None
    contact: Contact | None = None
    unknown_since: float | None = None
    """When the first attempt began whose outcome is unknown, by `lease_clock`. A resend inherits it."""
    has_unknown_attempt: bool = False
    tried_node: Node | None = None
    tried_at: float = 0
    tried_at_by_lease_clock: float = 0
    _away_until: dict[Node, float] = field(default_factory=dict)
    """The times that nodes have named with Retry-After."""

    @property
    def may_be_stored(self) -> bool:
        return self.unknown_since is not None

    def ask(self, request: Request, read: Callable[[Response], T]) -> Steps[T]:
        """`read` gets a node's 200, and raises if that has the wrong form."""
        topic = request.query.get("topic")
        yield from self.cluster.seek_leader(topic, self.deadline)
        node = self.cluster.first_for(topic)
        # A forwarding node's OK means one disk. So a call that the search has moved takes it only in a later round.
        seeking_tries = 0 if node is self.cluster.preferred else len(self.cluster.nodes)
        denying: set[Node] = set()
        pause_s = PAUSE_FIRST_S
        failure_count = 0
        last_answer: Failure | None = None
        while True:
            if time.monotonic() >= self.deadline:
                raise Unavailable("NO_ANSWER", "the time ran out before the request was sent", self.may_be_stored)
            token_version = node.token.version
            is_seeking = seeking_tries > 0
            seeking_tries -= 1
            result = yield from self._attempt(node, request, read, is_retry=failure_count > 0, is_seeking=is_seeking)
            if not isinstance(result, Failure):
                if failure_count:
                    self.cluster.preferred = node
                self.budget.add()
                return result
            if is_seeking and result.code == "FORWARDING_NODE":
                self.cluster.skip_in_searches(node)
                node = self._next_node(node, time.monotonic())
                continue
            if result.kind is Kind.DENIED:
                denying.add(node)
                node.token.read_again()
            if node.token.version != token_version:
                denying.clear()
            if result.kind is Kind.REFUSED or self._gives_up_on(denying):
                raise Refused(result.code, result.detail)
            if result.is_answer_of_node():
                last_answer = result
            failure_count += 1
            if failure_count % FAILURES_PER_WARNING == 0:
                log.warning("%s has failed %d times: %s: %s", request.path, failure_count, result.code, result.detail)
            if result.kind is not Kind.DENIED and self.cluster.preferred is node:
                self.cluster.preferred = self.cluster.after(node)
            now = time.monotonic()
            self._away_until[node] = now + result.retry_after_s
            earliest = now + min(result.retry_after_s, RETRY_AFTER_ELSEWHERE_MAX_S)
            node = self._next_node(node, earliest)
            due = self._ready_at(node, earliest) + random.uniform(pause_s / 2, pause_s)
            may_retry = failure_count < self.tries_max and (yield from self._wait_until(due))
            if not may_retry:
                cause = last_answer or result
                raise Unavailable(cause.code, cause.detail, self.may_be_stored)
            pause_s = min(2 * pause_s, PAUSE_MAX_S)

    def _gives_up_on(self, denying: set[Node]) -> bool:
        if self.contact and self.contact.outlasts_denials():
            return False
        return len(denying) > len(self.cluster.nodes) / 2

    def _ready_at(self, node: Node, earliest: float) -> float:
        return max(earliest, self._away_until.get(node, earliest))

    def _next_node(self, failed: Node, earliest: float) -> Node:
        """The next node in turn among those that may be asked soonest."""
        nodes = self.cluster.nodes
        following = nodes.index(failed) + 1
        return min(nodes[following:] + nodes[:following], key=lambda node: self._ready_at(node, earliest))

    def _attempt(
        self, node: Node, request: Request, read: Callable[[Response], T], is_retry: bool, is_seeking: bool
    ) -> Steps[T | Failure]:
        self.tried_node = node
        self.tried_at = time.monotonic()
        self.tried_at_by_lease_clock = lease_clock()
        names = self.polls.names_for(request.path) if self.polls else PollNames()
        if self.unknown_since is not None:
            request = request.as_repeat(self.tried_at_by_lease_clock - self.unknown_since)
        silence_s = request.wait_s + SILENCE_MAX_S + len(request.body) / UPLOAD_BYTES_PER_S
        headers = names.headers()
        if is_seeking:
            headers.update(SEEKS_LEADER)
        send = Send(node, request.encode(node, headers), self.deadline, silence_s)
        try:
            response = yield send
        except GeneratorExit:
            # A transport closes the steps when a cancellation or another exception ends its wait.
            self.cluster.note_cancellation(send, time.monotonic() - self.tried_at)
            self._note_unknown()
            raise
        assert response is not None
        if isinstance(response, Response):
            self.cluster.note_response(node)
        result = result_of(request, response, read)
        if isinstance(result, Failure):
            result.detail += f" (at {node.authority}{request.path})"
            self.cluster.note_failure(send, result)
            self._note_failure(node, result, names)
        else:
            assert isinstance(response, Response)
            self.cluster.note_answer(request.query.get("topic"), node, response, is_retry)
            self._note_answer(names)
        return result

    def _note_answer(self, names: PollNames) -> None:
        if self.polls:
            self.polls.note_answered(names)
        if self.contact:
            self.contact.note_answer()

    def _note_unknown(self) -> None:
        self.has_unknown_attempt = True
        if self.unknown_since is None:
            self.unknown_since = self.tried_at_by_lease_clock

    def _note_failure(self, node: Node, failure: Failure, names: PollNames) -> None:
        if failure.kind is Kind.UNKNOWN:
            self._note_unknown()
            if self.polls:
                self.polls.note_unanswered(names)
        if self.contact and failure.kind is Kind.DENIED:
            self.contact.note_failure(node, Refused(failure.code, failure.detail))
        elif self.contact and failure.kind is not Kind.REFUSED:
            self.contact.note_failure(node, Unavailable(failure.code, failure.detail))

    def _wait_until(self, due: float) -> Steps[bool]:
        while True:
            now = time.monotonic()
            # An attempt in the last moment could only make the outcome unknown.
            if max(now, due) + TICK_S >= self.deadline or (self.is_cancelled and self.is_cancelled()):
                return False
            if now >= due and self.budget.take():
                return True
            yield Sleep(min(due - now, TICK_S) if now < due else TICK_S)


def result_of(request: Request, response: Response | NoResponse, read: Callable[[Response], T]) -> T | Failure:
    if isinstance(response, NoResponse):
        return of_silence(response)
    if response.status == 200 and is_from_node(response):
        with contextlib.suppress(ValueError, LookupError, TypeError):
            return read(response)
    return of_response(request, response)
