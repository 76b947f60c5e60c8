"""The requests of a worker."""

import base64
import contextlib
import json
import logging
import math
import os
import secrets
import socket
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any

from ._clock import lease_clock
from ._durations import milliseconds
from ._health import Contact
from ._http import Request, Response, Steps
from ._job import Settlement
from ._message import Lease, Message
from ._outcomes import Error, Refused, Unavailable
from ._pace import Pace
from ._polls import Polls
from ._reasons import REASON_BYTES_MAX, cut
from ._retries import Budget, Call, Cluster

log = logging.getLogger("nsquorum")

ITEMS_MAX = 100
# A stop waits for the poll's answer, because messages on their way to a closed connection would lose an attempt.
POLL_S = 2
SETTLE_TIMEOUT_S = 60
LAST_REPORT_TIMEOUT_S = 1
EXTENSIONS_PER_LEASE = 3
# After a failed extension.
EXTENSION_PAUSE_S = 1
ADVISED_LIMIT = "max_attempts=30"

Items = list[dict[str, str]]


@dataclass
class ItemResult:
    is_done: bool
    cut_to_s: float | None = None
    """What a limit has left of the item's delay or lease. None if the node has granted all of it."""


class Channel:
    def __init__(
        self, cluster: Cluster, topic: str, name: str, lease_s: float, client_id: str | None, is_patient: bool
    ) -> None:
        if lease_s < 1:
            raise ValueError(f"lease must be at least 1 second, not {lease_s}")
        self.cluster = cluster
        self.topic = topic
        self.name = name
        self.full_name = f"{topic}/{name}"
        self.lease_s = lease_s
        self.contact = Contact(self.full_name, len(cluster.nodes), is_patient)
        # False from a failed poll with results until the next answered poll. Meanwhile results travel alone.
        self.takes_results_with_polls = False
        self.pace = Pace()
        # Not the client's budget: failing publishes must not cost a lease.
        self._budget = Budget()
        self._polls = Polls()
        self._lease_text = f"{milliseconds(lease_s)}ms"
        self._extension_interval_s = lease_s / EXTENSIONS_PER_LEASE
        # A lease counts from its poll's request, so the wait must leave most of the lease.
        self._poll_s = min(POLL_S, self._extension_interval_s)
        self._client_id = client_id or f"{socket.gethostname()}-{os.getpid()}-{secrets.token_hex(3)}"
        self._query = {"topic": topic, "channel": name}

    def _call(self, timeout_s: float) -> Call:
        return Call(self.cluster, self._budget, time.monotonic() + timeout_s, polls=self._polls, contact=self.contact)

    def _poll_query(self, count: int) -> dict[str, str]:
        return self._query | {
            "count": str(count),
            "wait": f"{milliseconds(self._poll_s)}ms",
            "lease": self._lease_text,
            "client_id": self._client_id,
        }

    def receive(self, count: int, is_stopping: Callable[[], bool]) -> Steps[list[Message]]:
        """Outlasts any outage, until the worker stops."""
        call = replace(self._call(math.inf), is_cancelled=is_stopping)
        request = Request("/receive", self._poll_query(count), wait_s=self._poll_s)

        def read(response: Response) -> list[Message]:
            return self._read_poll(json.loads(response.body), call)

        try:
            return (yield from call.ask(request, read))
        except Unavailable:
            return []
        except Refused as refusal:
            raise Refused(refusal.code, refusal.detail + self._advice(refusal.code)) from None

    def finish_and_receive(self, settlements: list[Settlement], count: int) -> Steps[list[Message]]:
        """Does not wait for messages. If its one try fails, it only settles."""
        items = [item_of(settlement) for settlement in settlements]
        call = replace(self._call(SETTLE_TIMEOUT_S), tries_max=1)

        def read(response: Response) -> list[Message]:
            self.pace.note_round_trip(time.monotonic() - call.tried_at)
            answer = json.loads(response.body)
            results = read_results(answer, items)
            messages = self._read_poll(answer, call)
            self._warn_of_results(settlements, results)
            return messages

        try:
            return (yield from call.ask(Request("/receive", self._poll_query(count), body_of(items)), read))
        except Error:
            self.takes_results_with_polls = False
        yield from self.settle(settlements)
        return []

    def _advice(self, code: str) -> str:
        command = f"nsquorum channel set {self.topic} {self.name}"
        if code == "HTTP_RECEIVE_OFF":
            return f". If workers should read this channel, run: {command} http_receive=on"
        if code in ("CHANNEL_NOT_FOUND", "TOPIC_NOT_FOUND"):
            creation = f"{command} {ADVISED_LIMIT}"
            return f". Check the spelling with `nsquorum channel list`. If the channel is new, run: {creation}"
        if code in ("MISSING_RIGHT", "ROLE_TOO_LOW", "AUTH_REQUIRED", "NOT_IN_CLIENT_NETWORKS", "UNKNOWN_TOKEN"):
            return f". Use a token from: nsquorum token new NAME --consume {self.full_name}"
        return ""

    def _read_poll(self, answer: Any, call: Call) -> list[Message]:
        # The leases may have run since the request, while the answer waited for the network or a frozen process.
        ends_at = call.tried_at_by_lease_clock + self.lease_s
        messages = [
            Message(
                body=base64.b64decode(item["body"]),
                id=item["id"],
                attempts=item["attempts"],
                headers=item.get("headers", {}),
                dedup_key=item.get("dedup_key"),
                order_key=item.get("order_key"),
                timestamp=read_timestamp(item["timestamp"]),
                is_last_attempt=item.get("last_attempt", False),
                _lease=Lease(item["receipt"], ends_at, call.tried_at + self._extension_interval_s),
            )
            for item in answer["messages"]
        ]
        self.takes_results_with_polls = True
        if messages:
            self.pace.is_allowed = answer.get("prefetch") is True
        return messages

    def extend(self, leases: list[Lease]) -> Steps[None]:
        """A lease stays due until a node answers for it, even past its end: a new leader holds it anew."""
        items = [{"receipt": lease.receipt, "action": "extend", "lease": self._lease_text} for lease in leases]
        asked_at = time.monotonic()
        asked_at_by_lease_clock = lease_clock()
        try:
            results = yield from self._post(self._call(self._extension_interval_s), items)
        except Error as error:
            log.warning("cannot extend leases of %s: %s", self.full_name, error)
            for lease in leases:
                lease.extend_at = asked_at + min(EXTENSION_PAUSE_S, self._extension_interval_s)
            return
        for lease, item, result in zip(leases, items, results, strict=True):
            # A new delivery has replaced the lease meanwhile.
            if lease.receipt != item["receipt"]:
                continue
            granted_s = self._granted_lease_s(result)
            lease.ends_at = asked_at_by_lease_clock + granted_s
            lease.is_end_final = milliseconds(granted_s) < milliseconds(self.lease_s)
            lease.extend_at = asked_at + self._extension_interval_s if granted_s else math.inf

    def _granted_lease_s(self, result: ItemResult) -> float:
        if not result.is_done:
            return 0
        return self.lease_s if result.cut_to_s is None else result.cut_to_s

    def settle(self, settlements: list[Settlement]) -> Steps[None]:
        first = settlements[0]
        call = self._call(SETTLE_TIMEOUT_S)
        try:
            results = yield from self._post(call, [item_of(settlement) for settlement in settlements])
        except Error as error:
            if isinstance(error, Refused) and len(settlements) > 1:
                # One invalid item refuses the whole request.
                for settlement in settlements:
                    yield from self.settle([settlement])
            elif isinstance(error, Refused) and first.action == "bury":
                # A channel without max_attempts refuses that.
                log.error("cannot bury message %s of %s, so it is retried: %s", first.job.message.id, self.topic, error)
                yield from self.settle([replace(first, action="retry")])
            else:
                log.error("cannot settle %d messages of %s, which may repeat: %s", len(settlements), self.topic, error)
            return
        self.pace.note_round_trip(time.monotonic() - call.tried_at)
        self._warn_of_results(settlements, results)

    def report_unanswered(self) -> Steps[None]:
        """For a worker that ends. If this fails, the messages of those polls come again when their leases end."""
        if self._polls.has_unanswered():
            with contextlib.suppress(Error):
                yield from self._post(self._call(LAST_REPORT_TIMEOUT_S), [])

    def _warn_of_results(self, settlements: list[Settlement], results: list[ItemResult]) -> None:
        for settlement, result in zip(settlements, results, strict=True):
            message_id = settlement.job.message.id
            if not result.is_done:
                log.warning("%s of message %s of %s found no lease", settlement.action, message_id, self.topic)
            elif result.cut_to_s is not None:
                log.warning(
                    "the node has cut the delay of message %s of %s from %s s to %s s: "
                    "the node's --max-req-timeout or the topic's max_defer sets that limit",
                    message_id,
                    self.topic,
                    settlement.delay_s,
                    result.cut_to_s,
                )

    def _post(self, call: Call, items: Items) -> Steps[list[ItemResult]]:
        request = Request("/settle", self._query, body_of(items))
        return call.ask(request, lambda response: read_results(json.loads(response.body), items))


def read_results(answer: Any, items: Items) -> list[ItemResult]:
    if len(answer["results"]) != len(items):
        raise ValueError("the results do not match the items")
    results = [ItemResult(is_done=result == "done") for result in answer["results"]]
    for shortened in answer.get("cut", []):
        results[shortened["item"]].cut_to_s = shortened["seconds"]
    return results


def read_timestamp(text: str) -> datetime:
    """A node writes UTC with nanoseconds. Python 3.10 reads neither those nor the `Z`."""
    return datetime.fromisoformat(text[: len("2000-01-01T00:00:00.000000")] + "+00:00")


def body_of(items: Items) -> bytes:
    return json.dumps({"items": items}).encode()


def item_of(settlement: Settlement) -> dict[str, str]:
    item = {"receipt": settlement.job.message._lease.receipt, "action": settlement.action}
    if settlement.reason:
        item["reason"] = cut(settlement.reason, REASON_BYTES_MAX)
    if settlement.delay_s is not None:
        item["delay"] = f"{milliseconds(settlement.delay_s)}ms"
    return item
