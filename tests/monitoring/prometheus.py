"""A Prometheus with the sample configuration, and promtool."""

import http.client
import json
import pathlib
import re
import subprocess
import urllib.parse

import servers

ROOT = pathlib.Path(__file__).resolve().parents[2]
DEPLOY = ROOT / "deploy" / "monitoring"


def call(port, method, path, body=None):
    """The body of an answer, whose status must be 200."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=servers.PATIENCE_S)
    try:
        connection.request(method, path, body)
        answer = connection.getresponse()
        text = answer.read().decode()
    finally:
        connection.close()
    if answer.status != 200:
        raise Refused(f"{method} {path}: {answer.status} {text}")
    return text


class Refused(AssertionError):
    """An answer with another status than 200."""


def answers(port, path):
    """True, or None as `servers.until` wants it."""
    try:
        call(port, "GET", path)
    except Refused:
        return None
    return True


def promtool(*arguments, text=None):
    done = subprocess.run(["promtool", *arguments], input=text, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


class Prometheus:
    def __init__(self, folder, ports, interval_s=1):
        """Changes the sample's targets and intervals. Each minute of a rule's `for` becomes a second."""
        targets = json.dumps([f"127.0.0.1:{port}" for port in ports])
        config, count = re.subn(r"targets: \[.*\]", f"targets: {targets}", (DEPLOY / "prometheus.yaml").read_text())
        assert count == 1, "the sample has one list of targets"
        (folder / "prometheus.yaml").write_text(re.sub(r"_interval: \w+", f"_interval: {interval_s}s", config))
        (folder / "alerts.yaml").write_text(re.sub(r"(for: \d+)m", r"\1s", (DEPLOY / "alerts.yaml").read_text()))
        self.log = folder / "prometheus.log"
        flags = ["--config.file=prometheus.yaml", "--storage.tsdb.path=tsdb", "--web.listen-address=127.0.0.1:0"]
        with self.log.open("wb") as out:
            self.process = subprocess.Popen(["prometheus", *flags], cwd=folder, stdout=out, stderr=out)

    def wait_until_ready(self):
        def port():
            assert self.process.poll() is None, self.log.read_text()
            return re.search(r'"Listening on".* address=127\.0\.0\.1:(\d+)\s', self.log.read_text())

        self.port = int(servers.until(port, "the start of Prometheus")[1])
        servers.until(lambda: answers(self.port, "/-/ready"), "the start of Prometheus")

    def stop(self):
        self.process.kill()
        self.process.wait()

    def get(self, route, **query):
        return json.loads(call(self.port, "GET", f"/api/v1/{route}?{urllib.parse.urlencode(query)}"))["data"]

    def values(self, expression):
        """The numbers that an expression gives now. NaN, the quantile of no events, is none."""
        found = [sample["value"][1] for sample in self.get("query", query=expression)["result"]]
        return [float(value) for value in found if value != "NaN"]

    def rules(self):
        return {rule["name"]: rule for group in self.get("rules")["groups"] for rule in group["rules"]}
