"""A client outlasts denials and new tokens, and failing messages do not slow a worker down."""

import unittest

from cluster import SLOW_RETRIES, new_folder
from drivers import Driver, expect, with_each_library
from proxy import Proxy, node_error, pass_on

DENIAL = node_error(401, "UNKNOWN_TOKEN")
PLACES = 4
FAILURES_IN_A_ROW = 8


class Patience(unittest.TestCase):
    @with_each_library
    def test_only_a_patient_worker_that_was_served_outlasts_denials(self, driver, cluster):
        topic = cluster.new_topic()

        def worker_behind(script, **options):
            return driver.client(**Proxy(cluster, "/receive", script).settings("billing")).worker(topic, **options)

        expect(worker_behind([DENIAL] * 100).end.take(), outcome="refused", code="UNKNOWN_TOKEN")
        # Go's workers are always patient.
        if driver.name != "go":
            cluster.publish(topic, "a")
            hasty = worker_behind([pass_on, *[DENIAL] * 100], patient=False)
            hasty.settle(hasty.take())
            expect(hasty.end.take(), outcome="refused", code="UNKNOWN_TOKEN")
        cluster.publish(topic, "b", "c")
        patient = worker_behind([pass_on, *[node_error(403, "DENIED_FOR_A_WHILE")] * 3])
        patient.settle(expect(patient.take(), body="b"))
        patient.stop_after(expect(patient.take(), body="c"))
        self.assertTrue(driver.log_lines("DENIED_FOR_A_WHILE"))
        self.assertEqual(cluster.unfinished(topic), [])

    @with_each_library
    def test_a_token_file_is_read_again_after_a_denial(self, driver, cluster):
        topic = cluster.new_topic()
        file = new_folder() / "token"
        file.write_text("revoked")
        deployed = Driver(driver.name, env=cluster.environment("shop") | {"NSQUORUM_TOKEN_FILE": str(file)})
        self.addCleanup(deployed.process.kill)
        clients = [
            deployed.client(),
            deployed.client(servers=cluster.urls(), ca_file=cluster.ca_file, token_file=str(file)),
        ]
        file.write_text(cluster.token("shop"))
        for client in clients:
            expect(client.publish(topic, "x"), outcome="ok")
        file.unlink()
        for client in clients:
            expect(client.worker(topic).end.take(), outcome="refused", code="MISSING_RIGHT")
            expect(client.publish(topic, "x"), outcome="ok")

    @with_each_library
    def test_no_outcome_slows_a_worker_down(self, driver, cluster):
        for action in ("fail", "retry", "later", "bury"):
            topic = cluster.new_topic(SLOW_RETRIES)
            cluster.publish(topic, *["x"] * (FAILURES_IN_A_ROW + PLACES))
            worker = driver.client(**cluster.settings("billing")).worker(topic, concurrency=PLACES)
            for _ in range(FAILURES_IN_A_ROW):
                worker.settle(worker.take(), action, reason="declined", delay=3600)
            worker.stop_after(*[worker.take() for _ in range(PLACES)])
