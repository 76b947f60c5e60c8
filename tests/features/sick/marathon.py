"""Millions of messages with dedup and order keys, while one node after another is killed or sick."""

import itertools
import os
import signal
import time

from harness.checks import check
from harness.http_client import get_json
from harness.processes import Server
from harness.waiting import attempts

from cluster import FOR_EVER_MS, start_cluster, until_ready

CHANNEL = "ordered"
# As in clients/marathon.go.
BATCH = 500
DOWN_S = 3
SICK_S = 25
CALM_S = 5


def kill(node):
    node.process.stop(signal.SIGKILL)
    time.sleep(DOWN_S)
    node.start()


def hang_syncs(node):
    node.delay_disk(sync_ms=FOR_EVER_MS)
    time.sleep(SICK_S)
    node.delay_disk()


def start_clients(scene, nodes, topics):
    flags = [f"-address={','.join(node.tcp for node in nodes)}", f"-topic={','.join(topics)}", f"-channel={CHANNEL}"]
    command = [os.environ["SICK_CLIENTS"], *flags, f"-count={scene.options.messages}", "marathon"]
    clients = Server("the clients", command, scene.folder / "clients.log")
    clients.may_exit = True
    return clients


def stored_count(nodes, topics):
    """Only a topic's leader counts its messages."""
    counts = dict.fromkeys(topics, 0)
    for node in nodes:
        for stats in get_json(node.http, "/stats?format=json")["topics"]:
            counts[stats["topic_name"]] = max(counts[stats["topic_name"]], stats["message_count"])
    return sum(counts.values())


def marathon(scene):
    check(scene.options.messages % BATCH == 0, f"--messages must be a multiple of {BATCH}")
    nodes = start_cluster(scene, scene.data)
    topics = [f"begun-at-{node.name}" for node in nodes]
    for node, topic in zip(nodes, topics, strict=True):
        node.create_topic(topic)
        node.post(f"/topic/configure?topic={topic}&dedup_key=json:/key,json:/number&order_key=json:/key")
        node.post(f"/channel/configure?topic={topic}&channel={CHANNEL}&order=on")
    began = time.monotonic()
    clients = start_clients(scene, nodes, topics)
    faults = []
    for fault, node in zip(itertools.cycle([kill, hang_syncs, kill, kill]), itertools.cycle(nodes)):
        if any(clients.poll() is not None for _ in attempts(CALM_S)):
            break
        fault(node)
        faults.append(fault)
        until_ready(nodes)
    seconds = time.monotonic() - began
    scene.figure(f"{faults.count(kill)} kills and {faults.count(hang_syncs)} hung disks in {seconds:.0f} s")
    scene.figure(clients.last_line())
    scene.expect(clients.returncode == 0, "the clients have found a fault")
    scene.expect(hang_syncs in faults, "the run ended before a node was sick")
    stored = stored_count(nodes, topics)
    scene.expect(stored == scene.options.messages, f"the topics have {stored} messages")


SCENES = {"marathon": marathon}
