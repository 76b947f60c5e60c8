"""A Prometheus with the sample configuration, and promtool."""

import json
import re
import signal
import subprocess
import urllib.parse

from harness.checks import Failed
from harness.http_client import answers, call
from harness.ports import Ports
from harness.processes import Server
from harness.repository import ROOT
from harness.waiting import wait_for

DEPLOY = ROOT / "deploy" / "monitoring"
NO_LOOKUP = ["--lookup-tcp-address=", "--lookup-http-address="]


class Refused(Failed):
    """An answer with another status than 200."""


def ask(address, method, path, body=None):
    """The text of an answer, whose status must be 200."""
    status, answer = call(address, method, path, body)
    if status != 200:
        raise Refused(f"{method} {path}: {status} {answer.decode()}")
    return answer.decode()


def until_ready(nodes):
    wait_for("the cluster to be ready", lambda: all(answers(node.http, "/ready") for node in nodes))


def promtool(*arguments, text=None):
    done = subprocess.run(["promtool", *arguments], input=text, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


class Prometheus(Server):
    def __init__(self, folder, nodes, interval_s=1):
        """Changes the sample's targets and intervals. Each minute of a rule's `for` becomes a second."""
        targets = json.dumps([node.http for node in nodes])
        sample = re.sub(r"(?m)^ *#.*\n", "", (DEPLOY / "prometheus.yaml").read_text())
        config, count = re.subn(r"targets: \[.*\]", f"targets: {targets}", sample)
        assert count == 1, "the sample has one list of targets"
        (folder / "prometheus.yaml").write_text(re.sub(r"_interval: \w+", f"_interval: {interval_s}s", config))
        (folder / "alerts.yaml").write_text(re.sub(r"(for: \d+)m", r"\1s", (DEPLOY / "alerts.yaml").read_text()))
        self.ports = Ports()
        self.http = self.ports.address("http")
        flags = ["--config.file=prometheus.yaml", "--storage.tsdb.path=tsdb", f"--web.listen-address={self.http}"]
        super().__init__("Prometheus", ["prometheus", *flags], folder / "prometheus.log", cwd=folder)

    def wait_until_ready(self):
        wait_for("Prometheus to be ready", lambda: answers(self.http, "/-/ready"))

    def stop(self, how=signal.SIGKILL):
        code = super().stop(how)
        self.ports.close()
        return code

    def get(self, route, **query):
        return json.loads(ask(self.http, "GET", f"/api/v1/{route}?{urllib.parse.urlencode(query)}"))["data"]

    def values(self, expression):
        """The numbers that an expression gives now. NaN, the quantile of no events, is none."""
        found = [sample["value"][1] for sample in self.get("query", query=expression)["result"]]
        return [float(value) for value in found if value != "NaN"]

    def rules(self):
        return {rule["name"]: rule for group in self.get("rules")["groups"] for rule in group["rules"]}
