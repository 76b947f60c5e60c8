"""What a forwarding node costs, beside publishing to the cluster itself."""

import json
import os
import struct
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median
from typing import Any

from cluster import Cluster, Failure
from comparison import settle
from plain_client import BODY_BYTES, Connection, publish_command, resident_mib, sized
from systems import start_nsquorum

BATCH = 200
BACKLOG = 1_000_000
LATENCY_SAMPLES = 1000
IDLE_TOPICS = 10
IDLE_SECONDS = 30
FORWARD_SECONDS_MAX = 600


def http_addresses(cluster: Cluster) -> list[str]:
    return [flag.partition("=")[2] for flag in cluster.flags if flag.startswith("-http-addr=")]


def http(cluster: Cluster, method: str, path: str, node: int = 0, data: bytes | None = None) -> bytes:
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    request = urllib.request.Request(f"http://{http_addresses(cluster)[node]}{path}", data, method=method)
    with direct.open(request, timeout=60) as answer:
        body: bytes = answer.read()
    return body


def stats_of(cluster: Cluster, topic: str, node: int = 0) -> dict[str, Any]:
    """Only the topic's leader counts its messages."""
    stats: dict[str, Any] = json.loads(http(cluster, "GET", f"/stats?format=json&topic={topic}", node))["topics"][0]
    return stats


def publish_batches(cluster: Cluster, topic: str, count: int, publishers: int) -> float:
    """Returns messages a second. Each publisher waits for its answers."""
    bodies = b"".join(sized(os.urandom(BODY_BYTES)) for _ in range(BATCH))
    command = f"MPUB {topic}\n".encode() + sized(struct.pack(">I", BATCH) + bodies)

    def publish(_: int) -> None:
        connection = Connection(cluster)
        for _ in range(count // BATCH // publishers):
            connection.ask(command)

    begin = time.monotonic()
    with ThreadPoolExecutor(publishers) as pool:
        list(pool.map(publish, range(publishers)))
    return count / (time.monotonic() - begin)


def measure_idle(host: Cluster) -> None:
    connection = Connection(host)
    for number in range(IDLE_TOPICS):
        connection.ask(publish_command(f"idle{number}"))
    time.sleep(5)
    before = host.cpu_seconds()
    time.sleep(IDLE_SECONDS)
    share = (host.cpu_seconds() - before) / IDLE_SECONDS
    print(f"idle with {IDLE_TOPICS} topics: {resident_mib(host):.0f} MiB, {share:.2%} of a core", flush=True)


def measure_latency(cluster: Cluster, host: Cluster) -> None:
    consumer = Connection(cluster)
    consumer.ask(b"SUB latency billing\n")
    consumer.socket.sendall(b"RDY 10\n")
    direct = Connection(cluster)
    forwarded = Connection(host)
    seconds: dict[Connection, list[float]] = {direct: [], forwarded: []}
    for _ in range(LATENCY_SAMPLES):
        for publisher, samples in seconds.items():
            command = publish_command("latency")
            begin = time.monotonic()
            publisher.socket.sendall(command)
            message = consumer.frame()
            samples.append(time.monotonic() - begin)
            publisher.frame()
            consumer.socket.sendall(b"FIN " + message[10:26] + b"\n")
            time.sleep(0.01)
    direct_ms = median(seconds[direct]) * 1000
    forwarded_ms = median(seconds[forwarded]) * 1000
    ratio = forwarded_ms / direct_ms
    print(f"to the consumer: {forwarded_ms:.2f} ms, {ratio:.2f} times {direct_ms:.2f} ms", flush=True)


def forward_backlog(cluster: Cluster, host: Cluster) -> float:
    """Returns messages a second."""
    http(host, "POST", "/topic/create?topic=backlog")
    http(host, "POST", "/channel/create?topic=backlog&channel=forward")
    http(host, "POST", "/channel/pause?topic=backlog&channel=forward")
    for quarter in range(1, 5):
        publish_batches(host, "backlog", BACKLOG // 4, 1)
        settle(host)
        print(f"backlog of {quarter * BACKLOG // 4:,}: {resident_mib(host):.0f} MiB", flush=True)
    begin = time.monotonic()
    http(host, "POST", "/channel/unpause?topic=backlog&channel=forward")
    while any(channel["depth"] for channel in stats_of(host, "backlog")["channels"]):
        if time.monotonic() - begin > FORWARD_SECONDS_MAX:
            raise Failure("the backlog does not leave")
        time.sleep(0.1)
    rate = BACKLOG / (time.monotonic() - begin)
    stored = sum(stats_of(cluster, "backlog", node)["message_count"] for node in range(len(cluster.dirs)))
    if stored != BACKLOG:
        raise Failure(f"the cluster has stored {stored} of {BACKLOG} messages")
    return rate


def measure_backlog(cluster: Cluster, host: Cluster) -> None:
    rate = forward_backlog(cluster, host)
    print(f"the backlog is forwarded at {rate:,.0f}/s, and leaves {resident_mib(host):.0f} MiB", flush=True)
    http(cluster, "POST", "/topic/delete?topic=backlog")
    for publishers in (1, 8):
        settle(cluster)
        direct = publish_batches(cluster, "direct", BACKLOG, publishers)
        print(f"{rate / direct:.2f} times {direct:,.0f}/s of MPUB from {publishers} at a time", flush=True)
        http(cluster, "POST", "/topic/delete?topic=direct")


def run(program: str, folder: Path) -> None:
    with Cluster(folder / "nodes") as cluster, Cluster(folder / "host", nodes=1) as host:
        start_nsquorum(cluster, program)
        start_nsquorum(host, program, flags=[f"--forward-to={http_addresses(cluster)[0]}"])
        measure_idle(host)
        measure_latency(cluster, host)
        measure_backlog(cluster, host)
