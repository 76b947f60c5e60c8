"""What a single node takes in memory: at rest, for each of its topics, and under a lasting load."""

import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cluster import Cluster
from comparison import load
from plain_client import Connection, publish_command, resident_mib
from rows import BILLING
from systems import start_nsquorum

TOPICS = 200
ENTRIES = 2000
PUBLISHERS = 20
# The allocator returns free pages to the system within this time.
REST_SECONDS = 12
STEP_MIB = 250
STEPS = 8


def at_rest(node: Cluster) -> float:
    time.sleep(REST_SECONDS)
    return resident_mib(node)


def publish(node: Cluster, topics: range, count: int) -> None:
    """Each publish is an entry of its topic's log, since it waits for the one before."""
    commands = b"".join(publish_command(f"topic{number}") for number in topics)
    connection = Connection(node)
    for _ in range(count):
        connection.socket.sendall(commands)
        for _ in topics:
            connection.frame()


def publish_to_all(node: Cluster, count: int) -> None:
    shares = [range(number, TOPICS, PUBLISHERS) for number in range(PUBLISHERS)]
    with ThreadPoolExecutor(PUBLISHERS) as pool:
        list(pool.map(lambda topics: publish(node, topics, count), shares))


def weigh_topics(program: str, folder: Path) -> None:
    with Cluster(folder / "node", nodes=1) as node:
        # A small budget, so that its caches do not count as the topics' memory.
        start_nsquorum(node, program, flags=["--memory-budget=16MiB"])
        empty = at_rest(node)
        print(f"without topics: {empty:.0f} MiB", flush=True)
        published = 0
        for count in (1, ENTRIES - 1):
            publish_to_all(node, count)
            published += count
            each_kib = (at_rest(node) - empty) * 1024 / TOPICS
            print(f"each of {TOPICS} topics, with {published:,} published: {each_kib:.0f} KiB", flush=True)


def weigh_under_load(program: str, folder: Path) -> None:
    with Cluster(folder / "loaded", nodes=1) as node:
        start_nsquorum(node, program)
        for step in range(1, STEPS + 1):
            load(node, 0, f"{BILLING} -topics=50 -volume={STEP_MIB}", "json")
            print(f"after {step * STEP_MIB:,} MiB of billing JSON: {resident_mib(node):.0f} MiB", flush=True)


def run(program: str, folder: Path) -> None:
    weigh_topics(program, folder)
    weigh_under_load(program, folder)
