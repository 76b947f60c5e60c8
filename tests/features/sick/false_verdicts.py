"""Strains that look like sickness, but must put no node out."""

import os
import statistics
import time
from concurrent.futures import ThreadPoolExecutor

from harness.processes import Server
from harness.waiting import attempts, wait_for

import network
from strain import Strain

# A node that has been slow for 10 s goes out, so a verdict may come this long after its cause.
AFTERMATH_S = 15


def keep_up(seconds):
    """Sleeps, but fails at once if a node or a client exits."""
    for _ in attempts(seconds, pause_s=0.5):
        pass


def keep_up_and_time_publishes(strain, seconds):
    """Returns the median time to an OK, which shows whether the strain takes effect."""
    begin = time.time()
    keep_up(seconds)
    journal = strain.traffic.journal()
    end = time.time()
    spans = [(sent, journal.acknowledged.get(invoice, end)) for invoice, sent in journal.sent.items()]
    median_s = statistics.median(answered - sent for sent, answered in spans if answered > begin)
    strain.scene.figure(f"for {seconds:.0f} s, the median invoice waits {median_s:.2f} s for its OK")
    return median_s


def create_flooded_topic(leader, topic):
    leader.create_topic(topic)
    # Producers that outrun their consumers would fill the machine's disk.
    leader.post(f"/topic/configure?topic={topic}&max_bytes=1GiB")
    leader.post(f"/channel/create?topic={topic}&channel=drain")


def overload(scene):
    strain = Strain(scene)
    sizes = {"small": 200, "medium": 2000, "large": 20_000}
    for leader, topic in zip(strain.nodes, sizes, strict=True):
        create_flooded_topic(leader, topic)
    strain.begin()
    load = []
    for _ in range(2 * len(os.sched_getaffinity(0))):
        load.append(Server("a busy loop", ["sh", "-c", "while :; do :; done"], scene.folder / "loops.log"))
    for node in strain.nodes:
        for topic, size in sizes.items():
            load.append(strain.traffic.start("flood", node, topic, size=size))
            load.append(strain.traffic.start("drain", node, topic, channel="drain"))
    keep_up_and_time_publishes(strain, scene.options.overload_seconds)
    for process in load:
        process.stop()
    strain.expect_no_verdict()


def slow_disks(scene):
    strain = Strain(scene)
    strain.begin()
    # Beside two fast disks, the first delay would make a node unfit, and the second would put it out.
    for sync_ms in (1500, 11_000):
        for node in strain.nodes:
            node.delay_disk(sync_ms=sync_ms)
        median_s = keep_up_and_time_publishes(strain, scene.options.seconds)
        scene.expect(median_s >= 1, "the disks were not slow")
    for node in strain.nodes:
        node.delay_disk()
    strain.expect_no_verdict()


def busy_link(scene):
    strain = Strain(scene)
    leader = strain.nodes[0]
    create_flooded_topic(leader, "busy")
    strain.begin()
    leader.link.narrow(megabits=100)
    strain.traffic.start("drain", leader, "busy", channel="drain")
    floods = [strain.traffic.start("flood", node, "busy", size=20_000) for node in strain.nodes]
    begin = time.monotonic()
    before = leader.link.sent_bytes()
    keep_up_and_time_publishes(strain, scene.options.seconds)
    megabits = (leader.link.sent_bytes() - before) * 8 / 1e6 / (time.monotonic() - begin)
    scene.figure(f"the leader sends {megabits:.0f} Mbit/s")
    scene.expect(megabits >= 70, "the topic did not fill the link")
    for flood in floods:
        flood.stop()
    strain.expect_no_verdict()


def distant_nodes(scene):
    round_trip_s = 0.1
    strain = Strain(scene)
    strain.begin()
    network.delay([node.link for node in strain.nodes], round_trip_s / 2, scene.folder / "delay.log")
    median_s = keep_up_and_time_publishes(strain, scene.options.seconds)
    scene.expect(median_s >= round_trip_s, "the packets were not delayed")
    strain.expect_no_verdict()


def large_copy(scene):
    megabytes = scene.options.megabytes
    strain = Strain(scene)
    node = strain.nodes[0]

    def set_replicas(count):
        def is_done():
            topic = node.topic_status("large")
            return len(topic["replicas"]) == count and topic["in_sync"] == count

        node.post(f"/cluster/topic/replicas?topic=large&replicas={count}")
        wait_for(f"{count} replicas in sync", is_done, patience_s=60 + megabytes / 5, pause_s=0.5)

    node.create_topic("large")
    set_replicas(1)
    # Each publish of a flood has 100 messages.
    strain.traffic.fill("flood", node, "large", count=megabytes, size=10_000)
    strain.begin()
    begin = time.monotonic()
    set_replicas(3)
    scene.figure(f"two copies of {megabytes} MB take {time.monotonic() - begin:.0f} s")
    keep_up(AFTERMATH_S)
    strain.expect_no_verdict()


def many_topics(scene):
    strain = Strain(scene)

    def publish(number):
        node = strain.nodes[number % len(strain.nodes)]
        node.post(f"/pub?topic=topic{number}", b"invoice")

    def publish_to_all():
        with ThreadPoolExecutor(max_workers=9) as pool:
            list(pool.map(publish, range(scene.options.topics)))

    publish_to_all()
    strain.begin()
    for nodes in (strain.nodes[:1], strain.nodes):
        begin = time.monotonic()
        strain.restart(nodes)
        took_s = time.monotonic() - begin
        scene.figure(f"{len(nodes)} of 3 nodes restart with {scene.options.topics} topics in {took_s:.0f} s")
        publish_to_all()
        keep_up(AFTERMATH_S)
    strain.expect_no_verdict()


SCENES = {
    "slow-disks": slow_disks,
    "busy-link": busy_link,
    "distant-nodes": distant_nodes,
    "large-copy": large_copy,
    "many-topics": many_topics,
    "overload": overload,
}
