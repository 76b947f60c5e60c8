"""A client leaves an address that fails or sends it away, and stays with one that is only slow."""

import functools
import os
import signal
import threading
import time
import unittest

from harness.ports import Ports
from harness.processes import PATIENCE_S
from harness.waiting import wait_for

from cluster import new_folder
from drivers import Driver, expect, with_each_library
from proxy import Answer, HeldAnswer, Proxy, Request, lose_answer, node_error, pass_on, verdict

# A client leaves a silent node after 6 s.
BEYOND_SILENCE_S = 7
IDLE_CONNECTIONS = 3
NAME = "queue.test"
ADDRESSES = ["127.0.0.1", "127.0.0.2"]


class KeptAlive(Request):
    protocol_version = "HTTP/1.1"


@functools.cache
def resolving_driver(name):
    hosts = new_folder() / "hosts"
    hosts.write_text("".join(f"{address} {NAME}\n" for address in ADDRESSES))
    return Driver(name, env=os.environ | {"JDK_JAVA_OPTIONS": f"-Djdk.net.hosts.file={hosts}"})


def trickle(request):
    answer = request.forward()
    request.send_response_only(answer.status)
    for second in range(BEYOND_SILENCE_S):
        request.send_header(f"x-second-{second}", "passed")
        request.flush_headers()
        time.sleep(1)
    for name, value in answer.headers.items():
        request.send_header(name, value)
    request.end_headers()
    request.wfile.write(answer.body)


def hang_up(request):
    request.close_connection = True


class Addresses(unittest.TestCase):
    def expect_requests(self, driver, cluster, failure, at_first, at_second):
        """Two publishes follow a burst, and the first of them meets the failure at the name's first address."""
        topic = cluster.new_topic()
        all_connected = threading.Barrier(IDLE_CONNECTIONS)

        def answer_together(request):
            all_connected.wait(PATIENCE_S)
            return request.forward()

        resolving = resolving_driver(driver.name)
        port = self.enterContext(Ports()).port("http")
        first, second = [Proxy(cluster, "/publish", address=(host, port), handler=KeptAlive) for host in ADDRESSES]
        shop = resolving.client(servers=[f"http://{NAME}:{port}"], token=cluster.token("shop"), names={NAME: ADDRESSES})
        first.usual_step = answer_together
        for call in [shop.begin_publish(topic, "x") for _ in range(IDLE_CONNECTIONS)]:
            expect(call.take(), outcome="ok")
        first.script = iter([failure])
        first.usual_step = pass_on
        for _ in range(2):
            expect(shop.publish(topic, "x"), outcome="ok")
        self.assertEqual(len(first.requests), IDLE_CONNECTIONS + at_first)
        self.assertEqual(len(second.requests), at_second)

    @with_each_library
    def test_a_failure_drops_the_idle_connections_and_leads_to_the_names_next_address(self, driver, cluster):
        refusal = node_error(503, "OF_A_LATER_RELEASE", verdict("false", "elsewhere"))
        # With None, the connection stays open without an answer.
        for failure in (None, hang_up, Answer(502, b"Bad Gateway"), refusal):
            self.expect_requests(driver, cluster, failure, at_first=1, at_second=2)

    @with_each_library
    def test_a_refusal_that_every_node_would_give_is_no_fault_of_the_address(self, driver, cluster):
        refusal = node_error(503, "OF_A_LATER_RELEASE", verdict("false", "later"))
        self.expect_requests(driver, cluster, refusal, at_first=3, at_second=0)

    @with_each_library
    def test_neither_a_slow_answer_nor_the_clients_own_pause_is_silence(self, driver, cluster):
        topic = cluster.new_topic()
        paused = Driver(driver.name)
        self.addCleanup(paused.process.kill)
        held = HeldAnswer()
        holding, slow = [Proxy(cluster, "/publish", [step]) for step in (held, trickle)]
        in_time = paused.client(**holding.settings("shop")).begin_publish(topic, "in time")
        wait_for("the node's answer", held.arrived.is_set)
        paused.process.send_signal(signal.SIGSTOP)
        held.released.set()
        expect(driver.client(**slow.settings("shop")).publish(topic, "slow"), outcome="ok")
        paused.process.send_signal(signal.SIGCONT)
        expect(in_time.take(), outcome="ok")
        self.assertEqual([len(holding.requests), len(slow.requests)], [1, 1])
        self.assertEqual(len(cluster.unfinished(topic)), 2)

    @with_each_library
    def test_retry_after_does_not_keep_a_client_from_other_addresses(self, driver, cluster):
        topic = cluster.new_topic()
        proxy = Proxy(cluster, "/", usual_step=Answer(503, b"Maintenance", {"Retry-After": "3600"}))
        servers = {"servers": [proxy.url, *cluster.urls()]}
        worker = driver.client(**cluster.settings("billing") | servers).worker(topic)
        expect(driver.client(**cluster.settings("shop") | servers).publish(topic, "x"), outcome="ok")
        worker.stop_after(worker.take())
        self.assertEqual(len(proxy.requests), 2)

    @with_each_library
    def test_a_proxys_413_is_a_refusal_unless_an_earlier_try_may_have_stored(self, driver, cluster):
        topic = cluster.new_topic()
        too_big = Answer(413, b"<html>Request Entity Too Large</html>")
        for script, outcome in [([too_big], "refused"), ([lose_answer, too_big], "unknown")]:
            shop = driver.client(**Proxy(cluster, "/publish", script).settings("shop"))
            expect(shop.publish(topic, "x"), outcome=outcome, code="BODY_TOO_BIG")
