"""Prometheus and statsd count each message once, through restarts and changes of leader."""

import json
import os
import pathlib
import re
import select
import socket
import tempfile
import time
import unittest

from harness.nodes import seed_flags, start_nodes
from harness.waiting import until, wait_for

from prometheus import DEPLOY, NO_LOOKUP, Prometheus, ask, promtool, until_ready


def dashboard_query():
    """The query of the panel "Stored", for the topic invoices.

    It takes the highest total in the range, minus the total at its start, plus the total of a topic that was created
    again. The total at the start is 0 if a working cluster did not show the topic then. If nothing is known of that
    time, it is the first sample.
    """
    panels = json.loads((DEPLOY / "dashboard.json").read_text())["panels"]
    [panel] = [panel for panel in panels if panel["title"] == "Stored: $topic"]
    return panel["targets"][0]["expr"].replace("$job", "nsquorum").replace("$topic", "invoices")


QUERY = dashboard_query()
SERIES = {
    "a": 'nsquorum_topic_messages_total{job="nsquorum",topic="invoices",instance="a"}',
    "b": 'nsquorum_topic_messages_total{job="nsquorum",topic="invoices",instance="b"}',
    "up": 'up{job="nsquorum",instance="a"}',
    "unavailable": 'nsquorum_problems{job="nsquorum",instance="a",severity="unavailable"}',
}


def history(name, count, **values):
    """A case for promtool with one value a minute. The counted range is from minute 20 to minute 40."""
    values.setdefault("up", "1x40")
    query = QUERY.replace("$__range", "20m")
    check = {"expr": query, "eval_time": "40m", "exp_samples": [{"labels": "{}", "value": count}]}
    series = [{"series": SERIES[key], "values": text} for key, text in values.items()]
    return {"name": name, "interval": "1m", "input_series": series, "promql_expr_test": [check]}


HISTORIES = [
    history("a leader returns", 30, a="100x24 stale _x5 130x9", b="_x25 110 120x4 stale"),
    history("a new topic", 30, a="_x25 20 30x14"),
    history("no leader at both ends", 30, a="100x17 stale", b="_x22 110 130x10 stale"),
    history("a long outage at the start", 30, a="100 stale _x23 100 130x14", unavailable="_ 1x23 stale"),
    history("stale values at both ends", 30, a="100x19 stale 130x18 stale", b="_x20 90 stale _x18 120"),
    history("a recreated topic", 37, a="100x24 130 stale", b="_x35 5 7x4"),
    history("scrapes begin within the range", 30, a="_x25 100 130x14", up="_x25 1x15"),
]


class Statsd(socket.socket):
    def __init__(self):
        super().__init__(type=socket.SOCK_DGRAM)
        self.bind(("127.0.0.1", 0))
        self.flag = f"--statsd-address=127.0.0.1:{self.getsockname()[1]}"
        self.counted = 0
        # By prefix. statsd repeats a gauge until it gets a new value.
        self.depths = {}

    def total(self):
        while select.select([self], [], [], 0)[0]:
            packet = self.recv(65536)
            self.depths.update(re.findall(rb"(\S+)topic\.invoices\.depth:(\d+)\|g", packet))
            counts = re.findall(rb"topic\.invoices\.message_count:(\d+)\|c", packet)
            self.counted += sum(map(int, counts))
        return self.counted

    def depth(self):
        self.total()
        return sum(map(int, self.depths.values()))


class Counts(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="monitoring-")))
        self.statsd = self.enterContext(Statsd())

    def start(self, count, push_every):
        self.flags = [*NO_LOOKUP, "--worker-threads=1", self.statsd.flag, f"--statsd-interval={push_every}"]
        self.nodes = start_nodes(os.environ["NSQUORUM_BIN"], self.folder, count, self.flags)
        self.addCleanup(self.stop)
        until_ready(self.nodes)

    def stop(self):
        # Before any port is freed: the other members would dial its next owner.
        for node in self.nodes:
            node.process.kill()
        for node in self.nodes:
            node.stop()

    def publish(self, count):
        ask(self.nodes[0].http, "POST", "/mpub?topic=invoices", "invoice\n" * count)

    def test_the_dashboards_query_counts_awkward_histories(self):
        cases = self.folder / "counts.yaml"
        cases.write_text(json.dumps({"tests": HISTORIES}))
        promtool("test", "rules", cases)

    def test_a_rolling_restart_changes_no_total(self):
        self.start(3, push_every="1s")
        prometheus = Prometheus(self.folder, self.nodes)
        self.addCleanup(prometheus.stop)
        prometheus.wait_until_ready()
        self.publish(1000)
        wait_for("a scrape of the topic", lambda: prometheus.values("nsquorum_topic_messages_total == 1000"))
        midnight = time.time()

        def today():
            seconds = int(time.time() - midnight) + 1
            found = prometheus.get("query", query=QUERY.replace("$__range", f"{seconds}s"), time=midnight + seconds)
            return [int(sample["value"][1]) for sample in found["result"]]

        def until_counted(count):
            until(lambda: today() == [count] or today(), "Prometheus' count")
            wait_for("a push", lambda: self.statsd.total() >= 1000 + count)
            self.assertEqual(self.statsd.total(), 1000 + count)
            until(lambda: self.statsd.depth() == 1000 + count or self.statsd.depths, "the depth of one node alone")

        # A sample bears the time at which its scrape began.
        wait_for("later scrapes", lambda: prometheus.values(f"min(timestamp(up)) > {midnight}"))
        for restarts, node in enumerate(self.nodes, start=1):
            self.publish(100)
            node.process.stop()
            node.start([*seed_flags(self.nodes), *self.flags])
            until_ready(self.nodes)
            self.publish(1)
            until_counted(101 * restarts)

    def test_a_single_node_pushes_the_rest_when_it_stops(self):
        self.start(1, push_every="1h")
        self.publish(7)
        self.nodes[0].process.stop()
        self.assertEqual(self.statsd.total(), 7)
