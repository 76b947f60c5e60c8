"""Clients for a node's TCP and HTTP ports on the loopback address."""

import json
import struct
from contextlib import closing
from http.client import HTTPConnection, HTTPMessage
from typing import Any, NamedTuple

from harness import http_client, nsq_tcp
from harness.checks import Failed, check
from harness.processes import PATIENCE_S
from harness.waiting import attempts

HEARTBEAT_S = 60  # the longest interval that a node allows by default
nsq_tcp.TIMEOUT_S = HEARTBEAT_S - 5  # or heartbeats would keep a wait for a missing message alive for ever


class Refused(Failed):
    """The node answered with an error frame."""


class Unanswered(Failed):
    """The node answered a GET with an error, as it may while it has no leader."""


class Message(NamedTuple):
    id: int
    attempts: int
    timestamp: int
    body: bytes


class Connection:
    def __init__(self, port: int, **identify: object) -> None:
        self.tcp = nsq_tcp.Client(port)
        # The longest intervals: a slow run causes neither a disconnection nor a redelivery.
        fields = {"feature_negotiation": True, "heartbeat_interval": HEARTBEAT_S * 1000, "msg_timeout": 900_000}
        names = dict.fromkeys(("client_id", "hostname", "user_agent"), "releases")
        self.features = json.loads(self.request("IDENTIFY", json.dumps(fields | names | identify).encode()))

    def close(self) -> None:
        self.tcp.close()

    def send(self, line: str, body: bytes | None = None) -> None:
        self.tcp.command(line.encode(), body)

    def receive(self, expected_kind: int) -> bytes:
        kind, data = self.tcp.frame()
        if kind == nsq_tcp.ERROR:
            raise Refused(data.decode())
        if kind != expected_kind:
            raise Failed(f"a frame of type {kind} came instead of type {expected_kind}")
        return bytes(data)

    def request(self, line: str, body: bytes | None = None) -> bytes:
        self.send(line, body)
        return self.receive(nsq_tcp.RESPONSE)

    def subscribe(self, topic: str, channel: str, ready: int) -> None:
        self.request(f"SUB {topic} {channel}")
        self.send(f"RDY {ready}")

    def message(self) -> Message:
        data = self.receive(nsq_tcp.MESSAGE)
        timestamp, attempts = struct.unpack(">qH", data[:10])
        return Message(int(data[10:26], 16), attempts, timestamp, data[26:])

    def finish(self, message: Message) -> None:
        self.send(f"FIN {message.id:016x}")

    def requeue(self, message: Message, delay_ms: int) -> None:
        self.send(f"REQ {message.id:016x} {delay_ms}")


def batch(bodies: list[bytes]) -> bytes:
    """The body of MPUB."""
    return struct.pack(">i", len(bodies)) + b"".join(struct.pack(">i", len(body)) + body for body in bodies)


def call(call_id: bytes, messages: list[tuple[str, bytes]], is_retry: bool) -> bytes:
    """The body of /publish. The id has 16 bytes, and each message has a query with its keys and headers."""
    age_ms = 1 if is_retry else 0
    encoded = call_id + struct.pack(">II", age_ms, len(messages))
    for query, body in messages:
        encoded += struct.pack(">II", 0, len(query)) + query.encode() + struct.pack(">I", len(body)) + body
    return encoded


class Answer(NamedTuple):
    status: int
    content_type: str
    body: bytes
    headers: HTTPMessage


def ask(
    port: int, method: str, path: str, body: bytes | None = None, token: str = "", headers: dict[str, str] | None = None
) -> Answer:
    headers = {"Accept": "application/vnd.nsq; version=1.0", **(headers or {})}
    if token:
        headers["Authorization"] = f"Bearer {token}"
    with closing(HTTPConnection("127.0.0.1", port, timeout=PATIENCE_S)) as connection:
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        content_type = response.getheader("Content-Type", "").split(";")[0]
        return Answer(response.status, content_type, response.read(), response.headers)


def get(port: int, path: str, token: str = "") -> bytes:
    answer = ask(port, "GET", path, token=token)
    if answer.status != 200:
        raise Unanswered(f"{path} answers {answer.status} {answer.body!r}")
    return answer.body


def receive(port: int, selection: str, count: int) -> list[dict[str, Any]]:
    """Takes `count` messages over HTTP. `selection` is the query that names the topic and the channel."""
    messages: list[dict[str, Any]] = []
    for _ in attempts():
        path = f"/receive?{selection}&count={count - len(messages)}&wait=1s&lease=15m&client_id=releases"
        answer = ask(port, "POST", path)
        check(answer.status == 200, f"{path} answers {answer.status} {answer.body!r}")
        messages += json.loads(answer.body)["messages"]
        if len(messages) == count:
            return messages
    raise Failed(f"/receive?{selection} gave {len(messages)} of {count} messages")


def serves(port: int) -> bool:
    return http_client.answers(f"127.0.0.1:{port}", "/ping")


def metric(port: int, name: str) -> float:
    """The value of a metric without labels, or 0 if the node does not show the metric."""
    lines = ask(port, "GET", "/metrics").body.decode().splitlines()
    return sum(float(line.split()[1]) for line in lines if line.startswith(name + " "))
