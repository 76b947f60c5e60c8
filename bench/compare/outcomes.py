"""What a history costs, and what a flood of given-up messages leaves on one node."""

import json
import subprocess
import time
from pathlib import Path
from statistics import median

from cluster import Cluster, Failure
from comparison import settle
from forwarding import http, http_addresses, publish_batches
from plain_client import Connection, resident_mib
from systems import start_nsquorum

MESSAGES = 1_000_000
WINDOW = 2000
SAMPLES = 21
# How many later messages are published before a message is finished.
LAGS = (2000, 60_000)


def subscribe(node: Cluster, topic: str) -> Connection:
    consumer = Connection(node)
    consumer.ask(f"SUB {topic} billing\n".encode())
    consumer.socket.sendall(f"RDY {WINDOW}\n".encode())
    return consumer


def pass_messages(node: Cluster, topic: str, consumer: Connection, count: int, attempts: int) -> None:
    """Publishes so many, and finishes each at this attempt."""
    publish_batches(node, topic, count, 1)
    for _ in range(count * attempts // WINDOW):
        answers = []
        for _ in range(WINDOW):
            message = consumer.frame()
            form = b"FIN %b\n" if int.from_bytes(message[8:10]) >= attempts else b"REQ %b 0\n"
            answers.append(form % message[10:26])
        consumer.socket.sendall(b"".join(answers))


def milliseconds(command: list[str]) -> float:
    samples = []
    for _ in range(SAMPLES):
        begin = time.monotonic()
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
        samples.append(time.monotonic() - begin)
    return median(samples) * 1000


def measure_histories(program: str, node: Cluster) -> None:
    http(node, "POST", "/topic/configure?topic=kept&keep=1h")
    consumer = subscribe(node, "kept")
    for count in (*LAGS, *[WINDOW] * ((MESSAGES - sum(LAGS)) // WINDOW)):
        pass_messages(node, "kept", consumer, count, 1)
    settle(node)
    number = 1
    for lag in LAGS:
        which = ["kept", f"--id={number:016x}", f"--server={http_addresses(node)[0]}"]
        detail = json.loads(subprocess.check_output([program, "find", *which, "--json"]))
        if detail["channels"][0]["outcome"] != "consumed":
            raise Failure(f"the history is not found: {detail['channels']}")
        find = milliseconds([program, "find", *which])
        peek = milliseconds([program, "peek", *which])
        print(f"finished {lag:,} messages later: find {find:.1f} ms, {find / peek:.1f} times peek", flush=True)
        number += lag


def measure_given_up(node: Cluster) -> None:
    consumer = subscribe(node, "failing")
    for quarter in range(1, 5):
        for _ in range(MESSAGES // 4 // WINDOW):
            pass_messages(node, "failing", consumer, WINDOW, 6)
        settle(node)
        topic = json.loads(http(node, "GET", "/api/v1/topic?topic=failing"))
        disk_mib = subprocess.run(["du", "-sm", node.dirs[0]], capture_output=True, text=True).stdout.split()[0]
        print(
            f"{quarter * MESSAGES // 4:,} given up: {topic['channels'][0]['given_up']:,} listed,",
            f"{topic['topic']['bytes'] >> 20} MiB of log, {disk_mib} on disk, {resident_mib(node):.0f} in memory",
            flush=True,
        )


def run(program: str, folder: Path) -> None:
    with Cluster(folder / "kept", nodes=1) as node:
        start_nsquorum(node, program)
        measure_histories(program, node)
    with Cluster(folder / "failing", nodes=1) as node:
        start_nsquorum(node, program)
        measure_given_up(node)
