"""What `restore --topic` costs on one node, beside restoring a cluster that has only this topic."""

import os
import shutil
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from cluster import Cluster, Failure
from comparison import settle
from forwarding import http, http_addresses, publish_batches, stats_of
from plain_client import BODY_BYTES, Connection, publish_command
from systems import start_nsquorum

ROUNDS = 5
UNLIMITED = "--rate=1TiB"
# Of another topic. Each waits for its answers.
PUBLISHERS = 8
QUIET_SECONDS = 3


@dataclass
class Usage:
    seconds: float
    peak_mib: float


def run_command(*command: str | Path) -> Usage:
    begin = time.monotonic()
    process = subprocess.Popen(command, stdout=subprocess.DEVNULL)
    _, status, used = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode:
        raise Failure(f"{command} has ended with {process.returncode}")
    return Usage(time.monotonic() - begin, used.ru_maxrss / 1024)


class OtherTopic:
    """Publishes for as long as the context lasts."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.stopping = threading.Event()
        self.pool = ThreadPoolExecutor(PUBLISHERS)
        self.per_second = 0.0

    def publish(self) -> int:
        connection = Connection(self.cluster)
        command = publish_command("other")
        count = 0
        while not self.stopping.is_set():
            connection.ask(command)
            count += 1
        return count

    def __enter__(self) -> "OtherTopic":
        self.begin = time.monotonic()
        self.counts = [self.pool.submit(self.publish) for _ in range(PUBLISHERS)]
        return self

    def __exit__(self, *_: object) -> None:
        self.stopping.set()
        self.per_second = sum(count.result() for count in self.counts) / (time.monotonic() - self.begin)
        self.pool.shutdown()


class BackedUpTopic:
    """The cluster's only topic, of bodies that do not compress. It is backed up and then deleted."""

    def __init__(self, program: str, cluster: Cluster, gib: float) -> None:
        self.program = program
        self.cluster = cluster
        self.server = f"--server={http_addresses(cluster)[0]}"
        self.backups = cluster.folder / "backups"
        publish_batches(cluster, "invoices", int(gib * (1 << 30)) // BODY_BYTES, 1)
        self.count = stats_of(cluster, "invoices")["message_count"]
        run_command(program, "backup", "--to", self.backups, self.server, UNLIMITED)
        self.delete()

    def delete(self) -> None:
        if stats_of(self.cluster, "invoices")["depth"] != self.count:
            raise Failure("the topic lacks messages")
        run_command(self.program, "topic", "delete", "invoices", "--yes", self.server)
        settle(self.cluster)

    def restore_topic(self, *flags: str) -> Usage:
        return run_command(self.program, "restore", "--from", self.backups, "--topic=invoices", self.server, *flags)

    def restore_cluster(self) -> Usage:
        data = self.cluster.folder / "restored"
        used = run_command(self.program, "restore", "--from", self.backups, "--data-path", data)
        shutil.rmtree(data)
        settle(self.cluster)
        return used

    def share_of_other_rate(self, *flags: str) -> float:
        with OtherTopic(self.cluster) as quiet:
            time.sleep(QUIET_SECONDS)
        with OtherTopic(self.cluster) as disturbed:
            self.restore_topic(*flags)
        http(self.cluster, "POST", "/topic/delete?topic=other")
        self.delete()
        return disturbed.per_second / quiet.per_second


def with_range(figures: list[float]) -> str:
    return f"{median(figures):.2f} [{min(figures):.2f}..{max(figures):.2f}]"


def measure(topic: BackedUpTopic, gib: float) -> None:
    alone: list[Usage] = []
    whole: list[Usage] = []
    for _ in range(ROUNDS):
        whole.append(topic.restore_cluster())
        alone.append(topic.restore_topic(UNLIMITED))
        topic.delete()
    seconds = [used.seconds for used in alone]
    ratios = [one.seconds / other.seconds for one, other in zip(alone, whole, strict=True)]
    print(f"{gib} GiB: the topic takes {with_range(seconds)} s, {with_range(ratios)} times the cluster")
    print(f"  the cluster takes {with_range([used.seconds for used in whole])} s")
    print(f"  the command's memory: {with_range([used.peak_mib for used in alone])} MiB", flush=True)


def run(program: str, folder: Path) -> None:
    for gib in (0.1, 1.0):
        with Cluster(folder / f"{gib}-gib", nodes=1) as cluster:
            start_nsquorum(cluster, program)
            topic = BackedUpTopic(program, cluster, gib)
            measure(topic, gib)
            if gib >= 1:
                unlimited = [topic.share_of_other_rate(UNLIMITED) for _ in range(ROUNDS)]
                print(f"  another topic keeps {with_range(unlimited)} of its rate", flush=True)
                print(f"  with the default --rate: {topic.share_of_other_rate():.2f}", flush=True)
            shutil.rmtree(topic.backups)
