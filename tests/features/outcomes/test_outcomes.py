"""Given-up messages and histories on three real nodes."""

import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from harness.http_client import call
from harness.nodes import seed_flags, start_nodes
from harness.nsq_tcp import Client
from harness.processes import PATIENCE_S, Server, stop_all
from harness.waiting import wait_for

BINARY = os.environ["NSQUORUM_BIN"]
FLAGS = ["--msg-timeout=1s", "--worker-threads=1"]
GIVEN_UP = ("invoices", "billing", "--given-up")
INVOICES = {"broken", *(f"RE-{number}" for number in range(49))}


class Outcomes(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="outcomes-")))
        self.addCleanup(stop_all)
        self.nodes = start_nodes(BINARY, self.folder, 3, FLAGS)
        for node in self.nodes:
            self.addCleanup(node.ports.close)
        # Before any port is freed: the other members would dial its next owner.
        self.addCleanup(stop_all)
        self.ask("topic", "create", "invoices")
        self.ask("channel", "create", "invoices", "billing")

    def command(self, *arguments, node=0):
        line = [BINARY, *arguments, f"--server={self.nodes[node].http}"]
        return subprocess.run(line, input="", capture_output=True, text=True, timeout=PATIENCE_S)

    def ask(self, *arguments, node=0):
        done = self.command(*arguments, node=node)
        self.assertEqual(done.returncode, 0, done)
        return done.stdout

    def post(self, path, body):
        self.assertEqual(call(self.nodes[0].http, "POST", path, body)[0], 200)

    def given_up(self):
        return self.command("dead", "list", *GIVEN_UP, "--json").stdout.splitlines()

    def start_worker(self, program, version):
        worker = Server(version, [*program, self.nodes[1].tcp, "invoices", version], self.folder / f"{version}.log")
        worker.may_exit = True
        return worker

    def restart_cluster(self):
        for node in self.nodes:
            node.process.stop(signal.SIGKILL)
        for node in self.nodes:
            node.start([*seed_flags(self.nodes), "--worker-threads=1"])
        wait_for("the list after the restart", self.given_up)

    def check_that_all_come_back(self, program):
        worker = self.start_worker(program, "crashing")
        wait_for("the worker", lambda: "billing" in self.command("client", "list").stdout)
        self.post("/mpub?topic=invoices", "\n".join(INVOICES))

        def has_given_up_all():
            nonlocal worker
            if worker.poll() is not None:
                worker = self.start_worker(program, "crashing")
            return len(self.given_up()) == len(INVOICES)

        wait_for("all to be given up", has_given_up_all, pause_s=0.2)
        worker.stop(signal.SIGKILL)
        self.restart_cluster()
        wait_for("the way in the status", lambda: "has dead letters (50)" in self.command("status").stdout)
        self.assertIn("billing: probably given up", self.ask("find", "RE-17"))
        self.assertIn("50 given-up messages redriven", self.ask("dead", "redrive", *GIVEN_UP))
        self.nodes[1].until_serving()
        mended = self.start_worker(program, "mended")
        wait_for("all to be booked", lambda: set(re.findall(r"booked (\S+)", mended.text())) == INVOICES)
        self.assertEqual(self.given_up(), [])

    def test_what_go_nsq_gives_up_comes_back(self):
        self.check_that_all_come_back([os.environ["OUTCOMES_GO"]])

    def test_what_pynsq_gives_up_comes_back(self):
        self.check_that_all_come_back([sys.executable, "with_pynsq.py"])

    def test_a_reason_that_comes_after_its_requeue_stays_with_that_attempt(self):
        self.post("/pub?topic=invoices", "RE-1")
        with Client(int(self.nodes[0].tcp.rpartition(":")[2])) as worker:
            worker.identify(msg_timeout=600_000)
            worker.ok(b"SUB invoices billing")
            worker.command(b"RDY 1")
            for attempt in ("attempt 1", "attempt 2"):
                message_id = worker.message()[0].decode()
                worker.command(f"REQ {message_id} 600000".encode())
                wait_for("the retry", lambda attempt=attempt: attempt in self.ask("find", "RE-1"))
                self.post(f"/failure?topic=invoices&channel=billing&id={message_id}", attempt)
                self.ask("channel", "retry", "invoices", "billing", "--id", message_id)
            self.assertEqual(re.findall(r'(attempt \d) failed.*"\1"', self.ask("find", "RE-1")), ["attempt 1", attempt])

    def test_every_node_reads_a_history_beyond_one_page_and_a_reason_stays_text(self):
        self.ask("topic", "set", "invoices", "keep=1h")
        self.post("/pub?topic=invoices", "RE-1")
        with Client(int(self.nodes[0].tcp.rpartition(":")[2])) as worker:
            worker.identify(msg_timeout=600_000)
            worker.ok(b"SUB invoices billing")
            worker.command(b"RDY 1")
            message_id = worker.message()[0].decode()
            self.post(f"/failure?topic=invoices&channel=billing&id={message_id}", "\x1b[2J\nbilling: consumed")
            worker.command(f"REQ {message_id} 600000".encode())
            wait_for("the retry", lambda: "attempt 1 failed" in self.ask("find", "invoices", "--id", message_id))
            worker.command(b"CLS")
            worker.frame()
        for _ in range(80):
            self.post("/pub?topic=invoices", "x" * 1_000_000)
        self.ask("channel", "empty", "invoices", "billing", "--yes")
        first_page = json.loads(self.ask("find", "invoices", "--id", message_id, "--json"))
        self.assertEqual(first_page["channels"][0]["outcome"], "emptied")
        self.assertFalse(first_page["channels"][0]["history_complete"])
        self.assertIn("history_next", first_page)
        for node in range(3):
            text = self.ask("find", "invoices", "--id", message_id, "--all", node=node)
            self.assertEqual(re.findall("^billing: .*", text, re.MULTILINE), ["billing: emptied"])
            self.assertNotIn("\x1b", text)
