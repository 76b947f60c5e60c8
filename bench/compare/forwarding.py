"""What a forwarding node costs, beside publishing to the cluster itself."""

import json
import os
import socket
import struct
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median
from typing import Any

from cluster import Cluster, Failure, connect
from comparison import settle
from systems import start_nsquorum

BODY_BYTES = 1000
BATCH = 200
BACKLOG = 1_000_000
LATENCY_SAMPLES = 1000
IDLE_TOPICS = 10
IDLE_SECONDS = 30
FORWARD_SECONDS_MAX = 600
FRAME_ERROR = 1
FRAME_MESSAGE = 2


class Connection:
    """Speaks as much of NSQ's protocol as the measurements need."""

    def __init__(self, cluster: Cluster) -> None:
        self.socket = connect(cluster.addresses[0])
        self.socket.settimeout(60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        self.socket.sendall(b"  V2")

    def frame(self) -> bytes:
        """The next frame that is no heartbeat, without its size and type."""
        while True:
            size, kind = struct.unpack(">II", self.input.read(8))
            content = self.input.read(size - 4)
            if kind == FRAME_ERROR:
                raise Failure(f"a node answers {content!r}")
            if kind == FRAME_MESSAGE or content != b"_heartbeat_":
                return content
            self.socket.sendall(b"NOP\n")

    def ask(self, command: bytes) -> None:
        self.socket.sendall(command)
        self.frame()


def sized(body: bytes) -> bytes:
    return struct.pack(">I", len(body)) + body


def publish_command(topic: str) -> bytes:
    return f"PUB {topic}\n".encode() + sized(os.urandom(BODY_BYTES))


def http_address(cluster: Cluster) -> str:
    return next(flag for flag in cluster.flags if flag.startswith("-http-addr=")).partition("=")[2]


def http(cluster: Cluster, method: str, path: str) -> bytes:
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    request = urllib.request.Request(f"http://{http_address(cluster)}{path}", method=method)
    with direct.open(request, timeout=60) as answer:
        body: bytes = answer.read()
    return body


def stats_of(cluster: Cluster, topic: str) -> dict[str, Any]:
    stats: dict[str, Any] = json.loads(http(cluster, "GET", f"/stats?format=json&topic={topic}"))["topics"][0]
    return stats


def resident_mib(host: Cluster) -> float:
    (process,) = host.processes.values()
    pages = int(Path(f"/proc/{process.pid}/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGESIZE") / (1 << 20)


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
    stored = stats_of(cluster, "backlog")["message_count"]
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
        start_nsquorum(host, program, flags=[f"--forward-to={http_address(cluster)}"])
        measure_idle(host)
        measure_latency(cluster, host)
        measure_backlog(cluster, host)
