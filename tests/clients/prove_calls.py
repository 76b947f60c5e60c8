"""Calls store once on a topic without dedup keys, through lost answers, partitions, kills and forks.

Each caller follows the manual: after `Unavailable` it makes the same call again. NSQUORUM_CALLS sets the number of
calls of all libraries together, and NSQUORUM_PARTITION_SECONDS the length of a partition.
"""

import base64
import contextlib
import json
import os
import sys
import threading
import time
import unittest
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from harness.processes import PATIENCE_S, Server
from harness.waiting import until

from cluster import Cluster, new_folder, without_nodes
from drivers import HERE, LIBRARIES, expect, play, shared_drivers
from proxy import Proxy, node_error
from relay import Network

CALLS = int(os.environ.get("NSQUORUM_CALLS", "100000"))
PARTITION_S = float(os.environ.get("NSQUORUM_PARTITION_SECONDS", "60"))
SEED = int(os.environ.get("NSQUORUM_SEED", "0"))
CALLERS_OF_A_LIBRARY = 16
# A partition must be longer, so that calls fail and are resent.
CALL_TIMEOUT_S = 10
RESEND_PAUSE_S = 0.05
LOSS = 0.01
# These calls have equal bodies, so one can take the id that another has left.
EQUAL_EVERY = 4
PAGE = 1000
# The libraries' constant.
CALLS_KEPT = 1024


def body_of(library, number):
    return f"{library}-equal" if number % EQUAL_EVERY == 0 else f"{library}-{number}"


class Calls(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster()
        self.addCleanup(self.cluster.close)
        self.topic = self.cluster.new_topic()
        self.network = Network(self.cluster.nodes, LOSS, SEED)
        settings = self.cluster.settings("shop") | {"servers": self.network.urls, "timeout": CALL_TIMEOUT_S}
        self.shops = {library: driver.client(**settings) for library, driver in shared_drivers(False).items()}
        # The body of each try that has ended so.
        self.tries = {"ok": [], "unknown": [], "forgotten": [], "not stored": []}
        self.has_ended = threading.Event()
        self.threads = self.enterContext(ThreadPoolExecutor(len(LIBRARIES) * CALLERS_OF_A_LIBRARY))
        self.addCleanup(self.has_ended.set)

    def publish(self, shop, body):
        while not self.has_ended.is_set():
            call = shop.begin_publish(self.topic, body)
            answer = call.take()
            del shop.driver.mailboxes[call.name]
            self.assertIn(answer.outcome, self.tries, answer)
            is_forgotten = answer.outcome == "unknown" and answer.code == "CALL_FORGOTTEN"
            self.tries["forgotten" if is_forgotten else answer.outcome].append(body)
            if answer.outcome == "ok":
                return
            time.sleep(RESEND_PAUSE_S)

    def call(self, library, numbers):
        for number in numbers:
            self.publish(self.shops[library], body_of(library, number))

    def call_through(self, fault, numbers):
        """Each library makes a call for each number. The fault begins while they are at work."""
        before = len(self.tries["ok"])
        callers = [
            self.threads.submit(self.call, library, numbers[first::CALLERS_OF_A_LIBRARY])
            for library in LIBRARIES
            for first in range(CALLERS_OF_A_LIBRARY)
        ]

        def are_at_work():
            for caller in callers:
                if caller.done():
                    caller.result()
            counts = {outcome: len(bodies) for outcome, bodies in self.tries.items()}
            return counts["ok"] - before > len(numbers) // 4 or counts

        until(are_at_work, "the first calls have results")
        with fault():
            for caller in callers:
                caller.result(10 * PATIENCE_S)

    @contextlib.contextmanager
    def partitioned(self):
        with self.network.partitioned(requests_pass=False):
            time.sleep(PARTITION_S)
        yield

    @contextlib.contextmanager
    def unanswered_while_the_leader_dies(self):
        with self.network.partitioned(requests_pass=True):
            end = time.monotonic() + PARTITION_S
            time.sleep(PARTITION_S / 2)
            with self.killed_leader():
                pass
            time.sleep(max(0, end - time.monotonic()))
        yield

    def killed_leader(self):
        return self.cluster.killed(self.cluster.leader(self.topic))

    def killed_follower(self):
        leader = self.cluster.leader(self.topic)
        return self.cluster.killed(next(node for node in self.cluster.nodes if node is not leader))

    @contextlib.contextmanager
    def killed_cluster(self):
        for node in self.cluster.nodes:
            node.process.kill()
        for node in self.cluster.nodes:
            node.process.wait(PATIENCE_S)
            self.cluster.start(node)
        self.cluster.until_healthy()
        yield

    @contextlib.contextmanager
    def forking_producer(self):
        folder = new_folder()
        command = [sys.executable, HERE / "forking_producer.py", self.topic, folder / "stop", CALL_TIMEOUT_S]
        environment = self.cluster.environment("shop") | {"NSQUORUM_SERVER": ",".join(self.network.urls)}
        with (folder / "tries").open("a") as tries:
            producer = Server("the forking producer", command, folder / "log", env=environment, stdout=tries)
        yield
        producer.may_exit = True
        (folder / "stop").touch()
        self.assertEqual(producer.wait(PATIENCE_S), 0, producer.text())
        for line in (folder / "tries").read_text().splitlines():
            outcome, body = line.split()
            self.tries[outcome].append(body)

    def stored_bodies(self):
        bodies = Counter()
        start = {}
        while lines := self.cluster.request("GET", "/messages", topic=self.topic, count=PAGE, **start).splitlines():
            messages = [json.loads(line) for line in lines]
            bodies.update(base64.b64decode(message["body"]).decode() for message in messages)
            start = {"from": f"{int(messages[-1]['id'], 16) + 1:016x}"}
        return bodies

    def test_each_call_stores_once(self):
        faults = [
            ("lost answers alone", contextlib.nullcontext),
            ("a killed leader", self.killed_leader),
            ("a partition", self.partitioned),
            ("a killed follower", self.killed_follower),
            ("a partition of the answers, with a killed leader", self.unanswered_while_the_leader_dies),
            ("a killed leader", self.killed_leader),
            ("a kill of all nodes", self.killed_cluster),
            ("a killed leader", self.killed_leader),
        ]
        bounds = [part * CALLS // len(LIBRARIES) // len(faults) for part in range(len(faults) + 1)]
        with self.forking_producer():
            for part, (name, fault) in enumerate(faults):
                began = time.monotonic()
                self.call_through(fault, range(bounds[part], bounds[part + 1]))
                print(f"{len(self.tries['ok'])} results after {name} ({time.monotonic() - began:.0f} s)", flush=True)

        stored = self.stored_bodies()
        results, forgotten = Counter(self.tries["ok"]), Counter(self.tries["forgotten"])
        resends = Counter(body.split("-")[0] for body in self.tries["unknown"])
        print(f"figure: {results.total()} results, {stored.total()} stored, {self.network.lost_answers} lost answers")
        print(f"figure: resends after an unknown outcome: {dict(resends)}")
        print(f"figure: {forgotten.total()} forgotten calls, {(stored - results).total()} messages stored again")
        self.assertEqual(results - stored, Counter(), "these results have no stored message")
        self.assertEqual(stored - results - forgotten, Counter(), "these bodies are stored too often")
        self.assertCountEqual(resends, [*LIBRARIES, "forked"], "each producer must have had to resend")


class KeptCalls(unittest.TestCase):
    def test_a_client_keeps_the_ids_of_its_latest_calls_only(self):
        # A wait beyond the timeout ends the call at once.
        unknown = node_error(503, "TIMED_OUT", {"Retry-After": "3600"})
        cluster = without_nodes()

        def scene(driver):
            proxy = Proxy(cluster, "/publish", usual_step=unknown)
            shop = driver.client(**proxy.settings("shop"))
            for number in range(CALLS_KEPT + 1):
                expect(shop.publish("invoices", str(number)), outcome="unknown")
            dropped, oldest_kept = proxy.requests[:2]
            expect(shop.publish("invoices", "1"), outcome="unknown")
            self.assertEqual(proxy.requests[-1].call_id(), oldest_kept.call_id())
            expect(shop.publish("invoices", "0"), outcome="unknown")
            self.assertNotEqual(proxy.requests[-1].call_id(), dropped.call_id())

        play(self, scene)
