"""One node of three falls sick under traffic. It leads a topic and, where the fault allows the choice, the metadata."""

import signal

import network
from cluster import FOR_EVER_MS, Node, metadata_leader, start_cluster
from sickness import Sickness
from traffic import SHARED, Traffic

# The exit code of a node whose disk fails.
WRITE_FAILED = 70


def start_in_memory(scene):
    """Other work on the machine's disk must not slow the healthy nodes down."""
    return start_cluster(scene, network.PRIVATE_MEMORY / "data")


def set_up(scene, **traffic_options):
    nodes = start_in_memory(scene)
    traffic = Traffic(scene, nodes, **traffic_options)
    return Sickness(scene, traffic, nodes, metadata_leader(nodes))


def kill(scene):
    """The control: the other faults should do no more harm than this one."""
    sickness = set_up(scene)
    sickness.node.process.stop(signal.SIGKILL)
    sickness.watch("node_down")
    sickness.node.start()
    sickness.expect_recovery()


def hung_syncs(scene):
    sickness = set_up(scene)
    sickness.node.delay_disk(sync_ms=FOR_EVER_MS)
    sickness.watch("node_sick", "disk")
    sickness.node.delay_disk()
    sickness.expect_recovery()


def hung_syncs_restart(scene):
    sickness = set_up(scene)
    sickness.node.delay_disk(sync_ms=FOR_EVER_MS)
    sickness.watch("node_sick", "disk")
    restarted = sickness.healthy[1]
    restarted.process.stop()
    restarted.start()
    # No majority can store anything while a healthy node is stopped.
    scene.figure(f"the following times count from a restart of {restarted.name}")
    sickness.watch("node_sick", "disk")
    sickness.node.delay_disk()
    sickness.expect_recovery()


def hung_syncs_stop(scene):
    sickness = set_up(scene)
    sickness.node.delay_disk(sync_ms=FOR_EVER_MS)
    sickness.watch("node_sick", "disk")
    code = sickness.node.process.stop()
    scene.expect(code == WRITE_FAILED, f"the node ended with {code}")
    sickness.node.start()
    sickness.expect_no_client_is_held()
    sickness.node.delay_disk()
    sickness.expect_recovery()


def hung_reads(scene):
    sickness = set_up(scene)
    traffic = sickness.traffic
    healthy = sickness.healthy[0]
    traffic.create_topic(sickness.node, "backlog", [SHARED])
    # A leader keeps only the last 4 MiB of a topic in memory.
    traffic.fill("produce", healthy, "backlog", count=100, name=healthy.name, size=300_000)
    sickness.node.delay_disk(read_ms=FOR_EVER_MS)
    traffic.start("consume", healthy, "backlog", channel=SHARED)
    sickness.watch("node_sick", "disk")
    sickness.node.delay_disk()
    sickness.expect_recovery()


def large_packets(scene):
    sickness = set_up(scene)
    network.drop_large_packets(sickness.node.link)
    sickness.watch("node_sick", "link")
    sickness.node.process.stop()
    sickness.node.start()
    sickness.expect_no_client_is_held()
    network.drop_nothing()
    sickness.expect_recovery()


def narrow_link(scene):
    sickness = set_up(scene, size=20_000)
    sickness.node.link.narrow(megabits=1)
    sickness.watch("node_sick", "link")
    sickness.node.link.widen()
    sickness.expect_recovery()


def partial_partition(scene):
    """The end with the higher id goes out."""
    nodes = start_in_memory(scene)
    traffic = Traffic(scene, nodes)
    leader = metadata_leader(nodes)
    other = min((node for node in nodes if node is not leader), key=Node.id)
    sickness = Sickness(scene, traffic, nodes, max(leader, other, key=Node.id))
    network.cut(leader.link, other.link)
    sickness.watch("node_sick", "link")
    network.drop_nothing()
    sickness.expect_recovery()


SCENES = {
    "kill": kill,
    "hung-syncs": hung_syncs,
    "hung-syncs-restart": hung_syncs_restart,
    "hung-syncs-stop": hung_syncs_stop,
    "hung-reads": hung_reads,
    "large-packets": large_packets,
    "narrow-link": narrow_link,
    "partial-partition": partial_partition,
}
