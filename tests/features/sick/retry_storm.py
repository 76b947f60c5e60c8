"""Callers that retry offer more than the disks can take. The disks must go on working for callers that still wait."""

import os
import re
import time
from pathlib import Path

from harness.checks import check
from harness.processes import Server
from harness.waiting import attempts

from cluster import FOR_EVER_MS, Node, start_cluster, until_ready
from false_verdicts import keep_up
from journal import Journal
from marathon import stored_count
from scene import Scene
from service import SLOW_S
from traffic import DELIVERY_PATIENCE_S

CHANNEL = "billing"
DISK_BYTES_PER_MS = 2500
INVOICE_BYTES = 60_000
# At each service. Enough to keep the disks busy, and too few for a timeout.
PEAK_CALLERS = 12
PEAK_S = 20
LEAST_SHARE = 0.8
BUDGET_MIB = 256
# docs/operating/install.md allows half the default budget more for read-ahead, and 2 MiB for these topics and clients.
MEMORY_LIMIT_MIB = BUDGET_MIB + BUDGET_MIB // 2 + 2
STALL_S = 15
RECOVERY_LIMIT_S = 25
CALM_S = 10


class Load:
    """One part of the scene, with its own journal. Each node is the first choice of one service of clients/offer.go."""

    def __init__(self, scene: Scene, nodes: list[Node], name: str) -> None:
        self.scene = scene
        self.nodes = nodes
        self.name = name
        self.topics = [topic_of(node) for node in nodes]
        self.journal_path = scene.folder / f"{name}.journal"
        self.services: list[Server] = []
        until_ready(nodes)
        self.stored_before = stored_count(nodes, self.topics)
        for node in nodes:
            node.delay_disk(bytes_per_ms=DISK_BYTES_PER_MS)
            reset_peak_memory(node)
        self.consumers = [self.start("consume", [node], [topic_of(node)], f"-channel={CHANNEL}") for node in nodes]

    def start(self, role: str, nodes: list[Node], topics: list[str], *flags: str) -> Server:
        addresses = ",".join(node.tcp for node in nodes)
        command = [os.environ["SICK_CLIENTS"], f"-address={addresses}", f"-topic={','.join(topics)}", *flags, role]
        with self.journal_path.open("ab") as journal:
            return Server(f"`{role}` at {nodes[0].name}", command, self.scene.folder / "clients.log", stdout=journal)

    def start_services(self, pace: str) -> None:
        for first, node in enumerate(self.nodes):
            nodes = self.nodes[first:] + self.nodes[:first]
            flags = [f"-name={self.name}-{node.name}", f"-size={INVOICE_BYTES}", pace]
            self.services.append(self.start("offer", nodes, self.topics, *flags))

    def offer(self, rate: float) -> None:
        self.start_services(f"-period={len(self.nodes) / rate:f}s")

    def journal(self) -> Journal:
        return Journal(self.journal_path.read_text())

    def measure_rate(self, seconds: float) -> float:
        begin = time.time()
        keep_up(seconds)
        return sum(begin <= at < begin + seconds for at in self.journal().acknowledged.values()) / seconds

    def figure(self, text: str) -> None:
        self.scene.figure(f"{self.name}: {text}")

    def expect(self, holds: bool, otherwise: str) -> None:
        self.scene.expect(holds, f"{self.name}: {otherwise}")

    def drain(self) -> None:
        """Lets the nodes store and deliver what they still hold, so that the next part begins without a backlog."""
        for service in self.services:
            service.stop()
        for node in self.nodes:
            node.delay_disk()
        earlier = None
        for _ in attempts(DELIVERY_PATIENCE_S, pause_s=2):
            delivered = sum(len(ids) for ids in self.journal().message_ids.values())
            stored = stored_count(self.nodes, self.topics) - self.stored_before
            if delivered == earlier and delivered >= stored:
                break
            earlier = delivered
        else:
            self.expect(False, f"only {delivered} of {stored} stored messages were delivered")
        for consumer in self.consumers:
            consumer.stop()

    def finish(self) -> None:
        memory = [peak_memory_mib(node) for node in self.nodes]
        self.drain()
        journal = self.journal()
        lost = journal.undelivered({topic: [CHANNEL] for topic in self.topics})
        copies = sum(len(ids) - 1 for ids in journal.message_ids.values())
        self.figure(
            f"{len(journal.acknowledged)} of {len(journal.sent)} invoices acknowledged, {journal.errors} errors, "
            f"{len(lost)} lost, {len(journal.doubled())} stored twice or more ({copies} further copies)"
        )
        self.figure(f"the nodes' memory peaks at {', '.join(map(str, memory))} MiB, with a budget of {BUDGET_MIB} MiB")
        self.expect(not lost, f"lost, among others: {lost[:3]}")
        self.expect(max(memory) <= MEMORY_LIMIT_MIB, f"a node took more than {MEMORY_LIMIT_MIB} MiB")


def topic_of(node: Node) -> str:
    return f"begun-at-{node.name}"


def reset_peak_memory(node: Node) -> None:
    Path(f"/proc/{node.process.pid}/clear_refs").write_text("5")


def peak_memory_mib(node: Node) -> int:
    [kib] = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{node.process.pid}/status").read_text())
    return int(kib) // 1024


def measure_peak(load: Load) -> float:
    load.start_services(f"-callers={PEAK_CALLERS}")
    keep_up(2)
    peak = load.measure_rate(min(PEAK_S, load.scene.options.seconds))
    share = peak * INVOICE_BYTES / (DISK_BYTES_PER_MS * 1000)
    load.figure(f"{peak:.1f} OKs/s, {share:.2f} of a disk's throughput")
    load.finish()
    check(0.5 < share < 1.5, "the disks do not set the peak: the machine is too busy, or their limit has no effect")
    return peak


def offer_multiple(load: Load, peak: float, factor: float) -> None:
    load.offer(factor * peak)
    rate = load.measure_rate(load.scene.options.seconds)
    load.figure(f"{rate:.1f} OKs/s of {factor * peak:.1f} offered, {rate / peak:.2f} of the peak")
    least = LEAST_SHARE * min(factor, 1)
    load.expect(rate >= least * peak, f"OKs are under {least:.2f} of the peak")
    load.finish()


def stall(load: Load, peak: float) -> None:
    load.offer(peak / 2)
    keep_up(CALM_S)
    for node in load.nodes:
        node.delay_disk(sync_ms=FOR_EVER_MS, bytes_per_ms=DISK_BYTES_PER_MS)
    time.sleep(STALL_S)
    for node in load.nodes:
        node.delay_disk(bytes_per_ms=DISK_BYTES_PER_MS)
    healed = time.time()
    keep_up(RECOVERY_LIMIT_S + CALM_S)
    end = time.time()
    journal = load.journal()
    spans = [(sent, journal.acknowledged.get(invoice, end)) for invoice, sent in journal.sent.items()]
    last_slow = max(answered for sent, answered in spans if answered - sent > SLOW_S)
    state = "normal" if last_slow < end - SLOW_S else "still not normal"
    load.figure(f"latency is {state} (every OK within {SLOW_S} s) {last_slow - healed:.1f} s after the stall")
    load.expect(last_slow - healed <= RECOVERY_LIMIT_S, f"latency was not normal within {RECOVERY_LIMIT_S} s")
    load.finish()


def retry_storm(scene: Scene) -> None:
    factors = sorted(set(scene.options.factors))
    check(all(factor > 0 for factor in factors), "--factors must be above 0")
    nodes = start_cluster(scene, scene.data)
    for node in nodes:
        node.create_topic(topic_of(node))
        node.post(f"/channel/create?topic={topic_of(node)}&channel={CHANNEL}")
    peak = measure_peak(Load(scene, nodes, "peak"))
    for factor in factors:
        offer_multiple(Load(scene, nodes, f"{factor:g}x"), peak, factor)
    stall(Load(scene, nodes, "stall"), peak)


SCENES = {"retry-storm": retry_storm}
