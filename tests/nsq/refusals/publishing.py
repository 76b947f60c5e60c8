"""Runs a small application of each library, and reads what it was told and what the node stored.

Each application takes the arguments ADDRESS TOPIC WAY. A line of its input is one call of the library, with tabs
between the bodies of a batch. It makes every call once, goes on after an error, and prints `CALL OK` or `CALL ERROR`,
where CALL counts from 0. It may keep running afterwards.

| way | calls |
|---|---|
| single | one message each; the next call waits for the answer |
| batches | BATCH messages each; the next call waits for the answer |
| pipelined | one message each, without waiting |
| buffered, failover | nsq-j's publishBuffered, without and with a failover address |
"""

import base64
import json
import os
import signal
import sys
from pathlib import Path

from harness.checks import check
from harness.http_client import call
from harness.processes import Server
from harness.waiting import wait_for

COUNT = 100
BATCH = 10
OK = "OK"

HERE = Path(__file__).resolve().parent
CLASS_PATH = "{0}/classes:{0}/jars/*".format(os.environ["REFUSALS_JAVA"])
# Short programs start with less work under these options.
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", CLASS_PATH]
COMMANDS = {
    "go-nsq": [os.environ["REFUSALS_GO"]],
    "pynsq": [sys.executable, HERE / "with_pynsq.py"],
    "nsqjs": ["node", HERE / "with_nsqjs.js"],
    "nsq-j": [*JAVA, "WithNsqJ"],
    "brainlag": [*JAVA, "WithBrainlag"],
}


def invoices(reused=None, missing=None, padding=0):
    """COUNT bodies. The one at the position `reused` has the first one's number, and the one at `missing` has none."""
    bodies = []
    for position in range(COUNT):
        invoice = {"position": position, "number": f"RE-{position}"}
        if position == reused:
            invoice["number"] = "RE-0"
        if position == missing:
            del invoice["number"]
        bodies.append(json.dumps(invoice | {"text": "x" * padding}))
    return bodies


def set_up_topic(node, topic, settings):
    for path in (f"/topic/configure?topic={topic}&{settings}", f"/channel/create?topic={topic}&channel=billing"):
        status, answer = call(node.http, "POST", path)
        check(status == 200, f"POST {path}: {status} {answer}")


class Application:
    """A library that publishes `bodies`. It starts at once and runs in the background."""

    def __init__(self, node, topic, library, way, bodies):
        self.node = node
        self.topic = topic
        self.bodies = bodies
        per_call = BATCH if way == "batches" else 1
        self.calls = [range(first, first + per_call) for first in range(0, len(bodies), per_call)]
        folder = node.log.parent / topic
        folder.mkdir()
        self.output = folder / "output"
        (folder / "input").write_text("".join("\t".join(bodies[at] for at in batch) + "\n" for batch in self.calls))
        command = [*COMMANDS[library], node.tcp, topic, way]
        with (folder / "input").open("rb") as stdin, self.output.open("wb") as stdout:
            self.process = Server(library, command, folder / "log", stdin=stdin, stdout=stdout)
        self.process.may_exit = True

    def stop(self):
        self.process.stop(signal.SIGKILL)

    def told(self):
        """Waits for all calls. Returns for each message OK, or the error of the call that published it."""
        lines = wait_for(f"the outcomes of {self.topic}", self.complete_output)
        outcomes = dict(line.split(" ", 1) for line in lines)
        return [outcomes[str(number)] for number, batch in enumerate(self.calls) for _ in batch]

    def complete_output(self):
        has_exited = self.process.poll() is not None
        lines = self.output.read_text().split("\n")[:-1]
        if len(lines) >= len(self.calls):
            return lines
        check(not has_exited, f"{self.process.name} exited after {len(lines)} outcomes:\n{self.process.text()}")
        return None

    def until_logged(self, text):
        wait_for(f"{self.process.name} to log {text!r}", lambda: text in self.process.text())

    def stored(self):
        """The positions of the topic's messages, in the topic's order."""
        status, answer = call(self.node.http, "GET", f"/messages?topic={self.topic}&count={2 * COUNT}")
        check(status == 200, f"the messages of {self.topic}: {status} {answer}")
        return [self.bodies.index(base64.b64decode(json.loads(line)["body"]).decode()) for line in answer.splitlines()]
