"""A refused producer or an unfinished message fires an alert and shows in the first line of `status`."""

import concurrent.futures
import contextlib
import json
import os
import pathlib
import re
import signal
import subprocess
import tempfile
import time
import unittest

from harness import nsq_tcp
from harness.checks import Failed
from harness.nodes import Node, seed_flags
from harness.ports import Ports, port_of
from harness.processes import PATIENCE_S
from harness.waiting import attempts, read_or_report_exit, wait_for

from prometheus import NO_LOOKUP, Prometheus, Refused, ask, until_ready

BINARY = os.environ["NSQUORUM_BIN"]
BILLING = "topic=invoices&channel=billing"
UNFINISHED = "OK, but some messages do not get finished"
# Other programs fill and slow the test machine's disk, so the two rules that measure it are left to promtool.
OF_THE_QUEUE = 'ALERTS{job="nsquorum",alertname!~"NsquorumDiskFilling|NsquorumSlowDisk"}'


def until_matches(pattern, read):
    for _ in attempts(pause_s=0.25):
        seen = str(read_or_report_exit(read))
        if re.search(pattern, seen):
            return
    raise Failed(f"expected {pattern!r}, and last saw {seen!r}")


class Cluster(contextlib.ExitStack):
    """Nodes with the channel invoices/billing, and their Prometheus."""

    def start(self, count, *flags, topic="keep=1h", channel="max_attempts=100", interval_s=1):
        """Returns when the cluster is OK and every node has been scraped."""
        self.start_nodes(count, *flags)
        self.post(f"/topic/configure?topic=invoices&{topic}")
        self.post(f"/channel/configure?{BILLING}&{channel}")
        self.start_prometheus(interval_s)

    def start_nodes(self, count, *flags):
        self.folder = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory(prefix="monitoring-")))
        self.nodes = [Node(BINARY, self.folder, f"node{number}") for number in range(count)]
        self.flags = [*seed_flags(self.nodes), *NO_LOOKUP, "--worker-threads=1", *flags]
        for node in self.nodes:
            node.start(self.flags)
            self.callback(node.stop)
            self.callback(self.kill, node)
        self.published = 0
        until_ready(self.nodes)

    def start_prometheus(self, interval_s=1):
        until_matches("^OK\n(\n|This node forwards)", self.status)
        self.prometheus = Prometheus(self.folder, self.nodes, interval_s)
        self.callback(self.prometheus.stop)
        self.prometheus.wait_until_ready()
        wait_for("the first scrapes", lambda: self.prometheus.values(f"sum(up) == {len(self.nodes)}"))

    def kill(self, *nodes):
        for node in nodes:
            node.process.stop(signal.SIGKILL)

    def restart(self, node, *flags):
        """Starts a node that has ended."""
        node.start([*self.flags, *flags])

    def post(self, path, body=None):
        return ask(self.nodes[0].http, "POST", path, body)

    def publish(self, count=1, defer_ms=0):
        for _ in range(count):
            self.published += 1
            self.post(f"/pub?topic=invoices&defer={defer_ms}", json.dumps({"customer": 1, "number": self.published}))

    def publish_in_vain(self):
        with contextlib.suppress(Refused):
            self.publish()
            raise AssertionError("the publish was accepted")

    def consumer(self, channel=b"billing"):
        client = self.enter_context(nsq_tcp.Client(port_of(self.nodes[0].tcp)))
        client.ok(b"SUB invoices " + channel)
        client.command(b"RDY 100")
        return client

    def fail(self, count):
        """Requeues deliveries for ten minutes, and returns the consumer, which stays connected."""
        consumer = self.consumer()
        for _ in range(count):
            consumer.command(b"REQ %b 600000" % consumer.message()[0])
        return consumer

    def status(self, node=0):
        argv = [BINARY, "status", f"--server={self.nodes[node].http}"]
        return subprocess.run(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True).stdout

    def expect(self, alert, first_line, details=""):
        """Waits for the two patterns in `status`, and then for the alert."""
        until_matches(f"^{first_line}\n(?s:.*){details}", self.status)
        until_matches(alert, lambda: self.prometheus.get("query", query='ALERTS{job="nsquorum",alertstate="firing"}'))


def a_healthy_day(cluster):
    # Retries and deferred messages wait for longer than a channel may be late. The interval is also a scrape's timeout.
    flags = ["--late-after=15s", "--msg-timeout=10s"]
    cluster.start(3, *flags, channel="max_attempts=3&retry=25s,1h&http_receive=on", interval_s=5)
    archive, archived, billed, rounds = cluster.consumer(b"archive"), 0, 0, 0
    # No flag shortens the minute for which a channel may have no consumer, as between the requests of an HTTP worker.
    evening = time.monotonic() + 65
    while (is_day := time.monotonic() < evening) or billed < cluster.published:
        assert time.monotonic() < evening + PATIENCE_S, f"{billed} of {cluster.published} are finished"
        rounds += 1
        if rounds == 2:
            cluster.publish(20, defer_ms=25_000)
        if is_day:
            cluster.publish(3)
        time.sleep(0.5)
        status = cluster.status(rounds % 3)
        assert status.startswith("OK\n\n"), status
        address = cluster.nodes[rounds % 3].http
        messages = json.loads(ask(address, "POST", f"/receive?{BILLING}&count=100&wait=1s"))["messages"]
        # The first three messages fail once.
        action = "retry" if archived < 3 else "finish"
        if items := [{"receipt": message["receipt"], "action": action} for message in messages]:
            results = json.loads(cluster.post(f"/settle?{BILLING}", json.dumps({"items": items})))["results"]
            billed += results.count("done") if action == "finish" else 0
        for message in messages:
            if message["attempts"] == 1:
                archive.command(b"FIN %b" % archive.message()[0])
                archived += 1
    assert cluster.prometheus.values("max_over_time(nsquorum_channel_retrying[1h]) > 0")
    assert {rule["health"] for rule in cluster.prometheus.rules().values()} == {"ok"}
    pending_or_firing = cluster.prometheus.get("query", query=f"{OF_THE_QUEUE}[1h]")["result"]
    assert not pending_or_firing, pending_or_firing


def all_of_a_few_deliveries_fail(cluster):
    cluster.start(1, "--late-after=2s")
    cluster.publish(3)
    cluster.fail(3)
    cluster.expect("NsquorumChannelLate", UNFINISHED, r"3\s+messages\s+failed")
    assert cluster.prometheus.values('ALERTS{alertname="NsquorumChannelLate",topic="invoices",channel="billing"}')


def all_deliveries_fail_under_a_schedule(cluster):
    cluster.start(1, "--msg-timeout=2s", channel="max_attempts=8&retry=1h")
    cluster.publish(12)
    cluster.fail(12)
    cluster.expect("NsquorumChannelLate", UNFINISHED, "all 12 deliveries of invoices / billing")


def a_key_rule_refuses_one_publish(cluster):
    cluster.start(1, topic="dedup_key=json:/renamed")
    cluster.publish_in_vain()
    cluster.expect("NsquorumProducerRefused", "OK, but some publishes were refused", r"invoices.*from\s+127.0.0.1")
    assert cluster.prometheus.values('ALERTS{alertname="NsquorumProducerRefused",topic="invoices"}')


def a_node_is_down_after_one_refusal(cluster):
    cluster.start(3, topic="dedup_key=json:/renamed")
    cluster.publish_in_vain()
    cluster.kill(cluster.nodes[2])
    cluster.expect("NsquorumProducerRefused", "DEGRADED: something is missing", "publishes to invoices are refused")


def a_key_is_taken_from_ambiguous_xml(cluster):
    cluster.start(1, topic="dedup_key=xml:/Invoice/ID")
    for ids in ["<ID>1</ID>", "<ID>2</ID><ID>3</ID>"]:
        cluster.post("/pub?topic=invoices", f"<Invoice>{ids}</Invoice>")
    cluster.expect("NsquorumDoubtfulKeys", "OK.*", r"invoices\s+takes\s+keys\s+from\s+ambiguous")
    assert cluster.prometheus.values('nsquorum_topic_doubtful_keys_total{topic="invoices"} == 1')


def all_disks_are_full(cluster):
    cluster.start(3)
    cluster.kill(*cluster.nodes)
    for node in cluster.nodes:
        cluster.restart(node, "--disk-refuse-publishes-below=900000GiB")
    cluster.expect("NsquorumProducerRefused", "DEGRADED: some publishes are refused", "watermark")
    cluster.publish_in_vain()
    until_matches("publishes to invoices are refused", cluster.status)


def messages_are_parked_after_a_restart(cluster):
    cluster.start(1, topic="order_key=json:/customer", channel="order=on&max_attempts=1")
    cluster.publish(5)
    with cluster.fail(1):
        until_matches("dead letters", cluster.status)
    cluster.kill(*cluster.nodes)
    killed = time.time()
    cluster.restart(*cluster.nodes)
    # The rule's range would still hold the dead letter from before the restart.
    fresh = f"nsquorum_channel_dead == 1 and timestamp(nsquorum_channel_dead) > {killed}"
    wait_for("a scrape after the restart", lambda: cluster.prometheus.values(fresh))
    cluster.expect("NsquorumDeadLetters", UNFINISHED, "dead letters")


def one_of_three_nodes_is_back(cluster):
    cluster.start(3)
    cluster.kill(*cluster.nodes)
    cluster.restart(cluster.nodes[0])
    missing = [node.peer for node in cluster.nodes[1:]]
    cluster.expect("NsquorumUnavailable", "".join(f"(?=.*{address})" for address in missing) + ".*majority.*")


def a_damaged_node_rejoins_before_a_scrape(cluster):
    cluster.start(3)
    node = cluster.nodes[2]
    # A start writes the table files.
    node.process.stop()
    cluster.restart(node)
    until_matches("^OK\n", lambda: cluster.status(2))
    node.process.stop()
    table = max((node.data / "db").glob("*.sst"), key=lambda file: file.stat().st_size)
    table.write_bytes(table.read_bytes()[:-16] + bytes(16))
    cluster.restart(node)
    assert node.process.wait(PATIENCE_S) == 72, node.log.read_text()
    cluster.restart(node)
    # Once the node is in sync, no message is affected, and only a warning is left.
    cluster.expect("NsquorumDataDamaged", "OK.*", r"joined\s+as\s+a\s+new\s+node")


def a_forwarding_node_does_not_reach_its_cluster(host):
    unused = host.enter_context(Ports())
    # With these flags an ordinary channel would be late and stuck long before the alert.
    host.start_nodes(1, f"--forward-to=http://{unused.address('http')}", "--late-after=1s", "--msg-timeout=1s")
    host.start_prometheus()
    host.publish(3)
    host.expect("NsquorumNotForwarding", UNFINISHED, r"Connection\s+refused")
    pending_or_firing = host.prometheus.get("query", query=f"{OF_THE_QUEUE}[1h]")["result"]
    assert {alert["metric"]["alertname"] for alert in pending_or_firing} == {"NsquorumNotForwarding"}, pending_or_firing


SCENES = [
    a_healthy_day,
    a_damaged_node_rejoins_before_a_scrape,
    a_forwarding_node_does_not_reach_its_cluster,
    one_of_three_nodes_is_back,
    all_disks_are_full,
    a_node_is_down_after_one_refusal,
    all_of_a_few_deliveries_fail,
    all_deliveries_fail_under_a_schedule,
    a_key_rule_refuses_one_publish,
    a_key_is_taken_from_ambiguous_xml,
    messages_are_parked_after_a_restart,
]


def play(scene):
    with Cluster() as cluster:
        scene(cluster)


class Scenes(unittest.TestCase):
    def test_each_bad_day_fires_an_alert_and_a_healthy_day_fires_none(self):
        # Scenes mostly wait, so they overlap.
        with concurrent.futures.ThreadPoolExecutor(3) as pool:
            for name, played in {scene.__name__: pool.submit(play, scene) for scene in SCENES}.items():
                with self.subTest(name):
                    played.result()
