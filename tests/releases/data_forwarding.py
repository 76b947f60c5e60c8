"""Records and compares a forwarding node (the host) with a backlog, and its cluster.

Only KEYED has a dedup key. In the other topics, nothing but the stored runs keeps a message from being stored twice.
"""

import base64
import json
import signal
import time
import zlib
from dataclasses import replace
from datetime import datetime
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any, TypedDict
from urllib.parse import parse_qs, urlsplit

from harness.checks import check
from harness.waiting import wait_for

from client import get
from data_cases import Case, Nodes
from data_compare import DUE_TOLERANCE_S, wait_for_figures
from data_failures import CHECK_DURATION_S, LATEST_DUE_S
from data_moving import cause_checkpoint
from data_settings import CENTURY, post
from data_writer import LONG_DELAY_MS
from programs import SMALL_BUDGET, Programs, expect_equal

IN_LOG, IN_CHECKPOINT, UNSENT, KEYED = "log", "checkpoint", "unsent", "keyed"
UNKEYED = (IN_LOG, IN_CHECKPOINT, UNSENT)
TOPICS = (*UNKEYED, KEYED)
# Offsets from the case's first port. Only `intercept` listens on the second port.
HOST_OFFSET, OUTAGE_OFFSET = 10, 19
BATCH = 3


class Forwarding(TypedDict):
    arriving: dict[str, list[str]]  # by topic: the `summary` of each message that the cluster must have in the end
    reason: str  # of the dead letter in KEYED
    due: float  # the Unix time of the last message in KEYED


def start_host(programs: Programs, case: Case, folder: Path, target_port: int, *flags: str) -> Nodes:
    host_case = replace(case, first_port=case.first_port + HOST_OFFSET)
    forward_to = f"--forward-to=http://127.0.0.1:{target_port}"
    return Nodes(programs, host_case, folder / "host", *SMALL_BUDGET, forward_to, *flags)


def unfinished(nodes: Nodes, topic: str, channel: str) -> list[dict[str, Any]]:
    """Reads in pages, because the large messages do not fit into one answer."""
    path = f"/messages?topic={topic}&channel={channel}&count=99"
    messages = []
    lines = get(nodes.http[0], path).splitlines()
    while lines:
        messages += map(json.loads, lines)
        lines = get(nodes.http[0], f"{path}&from={messages[-1]['id']}").splitlines()[1:]
    return messages


def summary(message: dict[str, Any]) -> str:
    body = base64.b64decode(message["body"])
    return f"{body[:12]!r} {zlib.crc32(body)} {message.get('dedup_key')} {message.get('order_key')}"


def stored(cluster: Nodes, topic: str) -> list[str]:
    return [summary(message) for message in unfinished(cluster, topic, "c")]


def wait_until_forwarded(host: Nodes, dead_letters: int) -> None:
    def states() -> dict[str, list[str]]:
        return {topic: [message["state"] for message in unfinished(host, topic, "forward")] for topic in TOPICS}

    wait_for_figures("the host's backlog", states, {topic: [] for topic in UNKEYED} | {KEYED: ["dead"] * dead_letters})


def publish_batches(host: Nodes, name: str) -> None:
    for topic in UNKEYED:
        post(host, f"/mpub?topic={topic}", "\n".join(f"{name} {number}" for number in range(BATCH)).encode())


def intercept(host: Nodes, port: int) -> dict[str, bytes]:
    """Publishes a batch to each topic of UNKEYED, and returns the host's requests. The host gets no answer."""
    requests = {}

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            (topic,) = parse_qs(urlsplit(self.path).query)["topic"]
            # Only the first request has the whole batch: the host retries with fewer messages.
            requests.setdefault(topic, self.rfile.read(int(self.headers["Content-Length"])))

    with HTTPServer(("127.0.0.1", port), Handler) as server:
        server.timeout = 1
        publish_batches(host, "unanswered")

        def has_all() -> bool:
            server.handle_request()
            return requests.keys() >= set(UNKEYED)

        wait_for("the requests of the host", has_all)
    return requests


def deliver(cluster: Nodes, topic: str, request: bytes) -> None:
    answer = json.loads(post(cluster, f"/forward?topic={topic}", request).body)
    expect_equal(f"{topic}: the accepted and refused messages", (answer["accepted"], answer["refused"]), (BATCH, []))


def record(programs: Programs, case: Case, folder: Path) -> Forwarding:
    outage_port = case.first_port + OUTAGE_OFFSET
    cluster = Nodes(programs, case, folder, *SMALL_BUDGET)
    post(cluster, f"/topic/configure?topic={KEYED}&dedup_key=given&order_key=given&dedup_window={CENTURY}")
    for topic in TOPICS:
        cluster.post("create", topic)
        cluster.post("create", topic, "c")

    host = start_host(programs, case, folder, cluster.http[0])
    publish_batches(host, "forwarded")
    for body in (b"first", b"refused"):
        post(host, f"/pub?topic={KEYED}&dedup_key=k1&order_key=a", body)
    wait_until_forwarded(host, dead_letters=1)
    # The dead letter is a backlog, and releases differ in their exit code for that.
    (process,) = host.processes
    check(process.stop() in (0, 3), f"the host exits with {process.returncode}")

    host = start_host(programs, case, folder, outage_port)
    requests = intercept(host, outage_port)
    for topic in (IN_LOG, IN_CHECKPOINT):
        deliver(cluster, topic, requests[topic])
    publish_batches(host, "same run")
    host.end(signal.SIGKILL)

    host = start_host(programs, case, folder, outage_port)
    publish_batches(host, "next run")
    post(host, f"/pub?topic={KEYED}&dedup_key=%C3%BC&order_key=a%20b", b"waiting")
    due = time.time() + LONG_DELAY_MS / 1000
    post(host, f"/pub?topic={KEYED}&dedup_key=k3&order_key=c&defer={LONG_DELAY_MS}", b"deferred")
    for nodes in (cluster, host):
        cause_checkpoint(nodes, IN_CHECKPOINT)

    backlog = {topic: unfinished(host, topic, "forward") for topic in TOPICS}
    dead_letter = backlog[KEYED].pop(0)
    for topic in (IN_LOG, IN_CHECKPOINT):
        del backlog[topic][:BATCH]  # the cluster already has the unanswered batch
    arriving = {topic: stored(cluster, topic) + [summary(message) for message in backlog[topic]] for topic in TOPICS}
    for nodes in (host, cluster):
        nodes.end(signal.SIGKILL)
    return Forwarding(arriving=arriving, reason=dead_letter["failure"]["reason"], due=due)


def compare_due_time(cluster: Nodes, due: float) -> None:
    if time.time() < due - CHECK_DURATION_S:
        message = unfinished(cluster, KEYED, "c")[-1]
        expect_equal("the state of the deferred message", message["state"], "deferred")
        lateness = datetime.fromisoformat(message["due"]).timestamp() - due
        check(-DUE_TOLERANCE_S <= lateness <= LATEST_DUE_S, f"the due time has moved by {lateness:.0f} s")


def compare_dead_letter(cluster: Nodes, host: Nodes, reason: str) -> None:
    (dead_letter,) = unfinished(host, KEYED, "forward")
    expect_equal("the reason of the host's dead letter", dead_letter["failure"]["reason"], reason)
    post(cluster, f"/channel/finish?topic={KEYED}&channel=c&id={1:016x}")
    post(cluster, f"/topic/release_key?topic={KEYED}&id={1:016x}")
    post(host, f"/channel/redrive?topic={KEYED}&channel=forward")
    wait_until_forwarded(host, dead_letters=0)
    expect_equal("the redriven message", base64.b64decode(unfinished(cluster, KEYED, "c")[-1]["body"]), b"refused")


def compare(programs: Programs, case: Case, folder: Path, expected: Forwarding) -> str:
    cluster = Nodes(programs, case, folder)
    host = start_host(programs, case, folder, cluster.http[0])
    wait_until_forwarded(host, dead_letters=1)
    for topic, messages in expected["arriving"].items():
        expect_equal(f"the messages of {topic} at the cluster", stored(cluster, topic), messages)
    compare_due_time(cluster, expected["due"])
    compare_dead_letter(cluster, host, expected["reason"])
    host.end()
    cluster.end()
    return f"{sum(map(len, expected['arriving'].values()))} messages"
