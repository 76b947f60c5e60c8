"""A healthy cluster under traffic, whose elections and verdicts are counted, also across restarts."""

from collections import Counter

from harness.checks import check
from harness.http_client import call
from harness.processes import PATIENCE_S

from cluster import start_cluster, until_ready
from traffic import Traffic

ELECTIONS = "nsquorum_elections_won_total"
OUTS = {cause: f'nsquorum_node_outs_total{{cause="{cause}"}}' for cause in ("disk", "link", "no_majority")}


def read_counters(node):
    status, text = call(node.http, "GET", "/metrics")
    check(status == 200, f"/metrics of {node.name}: {status}")
    counters = {}
    for line in text.decode().splitlines():
        series, _, value = line.rpartition(" ")
        if series == ELECTIONS or series in OUTS.values():
            counters[series] = int(value)
    return counters


class Strain:
    def __init__(self, scene):
        self.scene = scene
        self.nodes = start_cluster(scene, scene.data)
        self.traffic = Traffic(scene, self.nodes)
        self.totals = Counter()

    def begin(self):
        """Leaves out the elections so far, since each new topic has one. Verdicts count from the nodes' start."""
        for node in self.nodes:
            self.totals[ELECTIONS] -= read_counters(node)[ELECTIONS]

    def restart(self, nodes):
        for node in nodes:
            self.totals.update(read_counters(node))
        for node in nodes:
            node.process.terminate()
        for node in nodes:
            node.process.wait(PATIENCE_S)
        for node in nodes:
            node.start()
        until_ready(self.nodes)

    def expect_no_verdict(self):
        until_ready(self.nodes)
        self.traffic.audit()
        for node in self.nodes:
            self.totals.update(read_counters(node))
        self.scene.figure(f"{self.totals[ELECTIONS]} elections")
        if not all(series in self.totals for series in OUTS.values()):
            self.scene.expect(self.scene.is_comparison, "the binary lacks nsquorum_node_outs_total")
            return
        outs = {cause: self.totals[series] for cause, series in OUTS.items()}
        self.scene.figure("nodes went out for " + ", ".join(f"{cause}: {count}" for cause, count in outs.items()))
        if not self.scene.is_comparison:
            self.scene.expect(outs["disk"] + outs["link"] == 0, "a healthy node went out for its disk or link")
