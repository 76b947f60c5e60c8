"""A cluster of three for a class of tests, and a topic for each test."""

import base64
import json
import os
import pathlib
import signal
import subprocess
import tempfile
import unittest

import tools
from harness.http_client import call
from harness.processes import PATIENCE_S, Server
from harness.waiting import until

import programs


class ClusterTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        scratch = tempfile.TemporaryDirectory(prefix="snippets-")
        cls.addClassCleanup(scratch.cleanup)
        cls.folder = pathlib.Path(scratch.name)
        cls.cluster = tools.Cluster(os.environ["NSQUORUM_BIN"], cls.folder, 3)
        cls.addClassCleanup(cls.cluster.stop)
        # The command has its own name there, and finds this cluster as it finds that of `./dev up`.
        (cls.folder / "nsquorum").symlink_to(os.environ["NSQUORUM_BIN"])
        (cls.folder / "nsquorum-data").symlink_to("cluster")
        cls.options = {"cwd": cls.folder, "env": os.environ | {"PATH": f"{cls.folder}:{os.environ['PATH']}"}}

    def setUp(self):
        self.topic = self._testMethodName.removeprefix("test_")[:64]

    def execute(self, language, source, succeeds=True):
        """Runs a program to its end, and returns what it printed."""
        command = programs.command(language, source, self.folder)
        done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, **self.options)
        self.assertEqual(done.returncode == 0, succeeds, done.stdout + done.stderr)
        return done.stdout if succeeds else done.stderr

    def start(self, language, source):
        """Starts a program for the rest of the test. Returns a function that gives the lines of its output so far."""
        command = programs.command(language, source, self.folder)
        output = command[-1].with_name("output")
        with output.open("wb") as out:
            process = Server(f"the {language} program", command, output.with_name("errors"), stdout=out, **self.options)
        self.addCleanup(process.stop, signal.SIGKILL)

        def lines(stream="output"):
            self.assertIsNone(process.poll(), output.with_name("errors").read_text())
            return output.with_name(stream).read_text().split("\n")[:-1]

        return lines

    def kill_and_await(self, node):
        """Kills the node at this position, and waits until `nsquorum up` has it serving again."""

        def restarts():
            return self.cluster.log.read_text().count("serves again")

        before = restarts()
        nodes = json.loads((self.folder / "cluster" / "cluster.json").read_text())["nodes"]
        os.kill(nodes[node]["pid"], signal.SIGKILL)
        until(lambda: restarts() > before, "the node serves again")

    def nsquorum(self, arguments):
        return self.execute("sh", f"nsquorum {arguments}")

    def messages(self, query=""):
        status, answer = call(self.cluster.every("http")[1], "GET", f"/messages?topic={self.topic}{query}")
        self.assertEqual(status, 200, answer)
        return [line | {"body": base64.b64decode(line["body"])} for line in map(json.loads, answer.splitlines())]

    def until_equal(self, read, expected):
        until(lambda: (found := read()) == expected or found, f"expected {expected}")

    def left(self, channel):
        """The channel's unfinished messages, over all nodes."""
        counts = self.cluster.channel(self.topic, channel)
        return counts["depth"] + counts["in_flight_count"] + counts["deferred_count"]
