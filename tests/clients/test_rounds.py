"""A busy worker finishes messages and receives the next ones in one request."""

import threading
import unittest

from harness.processes import PATIENCE_S
from harness.waiting import wait_for

from cluster import SLOW_RETRIES
from drivers import expect, with_each_library
from proxy import Proxy, node_error, pass_on

BODIES = "abcd"


def shared_requests(proxy):
    return [request for request in proxy.requests if request.is_poll() and request.actions()]


class Rounds(unittest.TestCase):
    def work_through(self, driver, cluster, step):
        """A worker with one place finishes all messages at their first attempt. Returns its proxy."""
        topic = cluster.new_topic(SLOW_RETRIES)
        cluster.publish(topic, *BODIES)
        proxy = Proxy(cluster, "/", usual_step=step)
        worker = driver.client(**proxy.settings("billing")).worker(topic, lease=600)
        for number, body in enumerate(BODIES):
            message = expect(worker.take(), body=body, attempts=1)
            self.assertEqual(cluster.states(topic), ["in_flight"] + ["waiting"] * (len(BODIES) - number - 1))
            worker.settle(message)
        cluster.until_states(topic)
        worker.stop_after()
        self.assertTrue(worker.empty())
        return proxy

    @with_each_library
    def test_a_finish_and_the_next_receive_share_a_request(self, driver, cluster):
        proxy = self.work_through(driver, cluster, pass_on)
        self.assertEqual([request.actions() for request in shared_requests(proxy)], [["finish"]] * len(BODIES))
        self.assertEqual([request.path for request in proxy.requests if not request.is_poll()], [])

    @with_each_library
    def test_every_kind_of_result_travels_with_a_poll(self, driver, cluster):
        topic = cluster.new_topic(SLOW_RETRIES)
        cluster.publish(topic, "fail", "later", "bury", "last")
        proxy = Proxy(cluster, "/")
        worker = driver.client(**proxy.settings("billing")).worker(topic, lease=600)
        for action in ("fail", "later", "bury"):
            worker.settle(expect(worker.take(), body=action), action, reason="declined", delay=600)
        worker.stop_after(worker.take())
        self.assertEqual([request.actions() for request in shared_requests(proxy)], [["retry"], ["later"], ["bury"]])
        self.assertEqual(cluster.states(topic), ["deferred", "deferred", "dead"])

    @with_each_library
    def test_after_a_failed_shared_request_the_results_travel_alone(self, driver, cluster):
        def fail_shared(request):
            return node_error(503, "EXITING") if request.is_poll() and request.actions() else request.forward()

        self.assertTrue(shared_requests(self.work_through(driver, cluster, fail_shared)))

    @with_each_library
    def test_the_lost_answer_of_a_shared_request_costs_no_attempt(self, driver, cluster):
        was_lost = threading.Event()

        def lose_first(request):
            answer = request.forward()
            if request.actions() and request.messages() and not was_lost.is_set():
                was_lost.set()
                return None
            return answer

        self.work_through(driver, cluster, lose_first)
        self.assertTrue(was_lost.is_set())

    @with_each_library
    def test_a_finish_does_not_wait_for_a_waiting_poll(self, driver, cluster):
        topic = cluster.new_topic()
        cluster.publish(topic, "x")
        is_waiting = threading.Event()
        is_finished = threading.Event()

        def hold_polls(request):
            if not request.actions():
                is_waiting.set()
                is_finished.wait(PATIENCE_S)
            return request.forward()

        proxy = Proxy(cluster, "/", [pass_on], usual_step=hold_polls)
        worker = driver.client(**proxy.settings("billing")).worker(topic, concurrency=2)
        message = worker.take()
        wait_for("a waiting poll", is_waiting.is_set)
        worker.settle(message)
        cluster.until_states(topic)
        # A worker that waits sends the finish only when it has given up on that poll.
        finish = next(request for request in proxy.requests if request.actions())
        self.assertIsNone(finish.headers["X-NSQ-Unanswered"])
        is_finished.set()
        worker.stop_after()

    @with_each_library
    def test_a_finish_goes_with_the_next_waiting_poll(self, driver, cluster):
        topic = cluster.new_topic()
        proxy = Proxy(cluster, "/")
        worker = driver.client(**proxy.settings("billing")).worker(topic, lease=600)
        for body in BODIES:
            cluster.publish(topic, body)
            worker.settle(expect(worker.take(), body=body, attempts=1))
            cluster.until_states(topic)
        worker.stop_after()
        self.assertEqual([request.headers["X-NSQ-Wait"] for request in shared_requests(proxy)], ["true"] * len(BODIES))
        self.assertEqual([request.path for request in proxy.requests if not request.is_poll()], [])

    @with_each_library
    def test_a_poll_waits_for_a_quick_handler_and_its_own_wait_is_no_round_trip(self, driver, cluster):
        def only_waiting_polls():
            """A busy machine can make any handler slow."""
            topic = cluster.new_topic()
            proxy = Proxy(cluster, "/")
            worker = driver.client(**proxy.settings("billing")).worker(topic, lease=600, concurrency=2)
            for _ in range(2):
                cluster.publish(topic, "quick")
                cluster.until_states(topic)
            cluster.publish(topic, "last")
            last = worker.take()
            wait_for("a poll beside the handler", lambda: any(not request.answer for request in proxy.requests))
            requests = list(proxy.requests)
            worker.stop_after(last)
            return all(request.headers["X-NSQ-Wait"] for request in requests) and requests

        requests = wait_for("a worker with one request a round", only_waiting_polls)
        # No answer was full, so the worker knows no round trip, and fetches nothing ahead.
        self.assertEqual(max(int(request.query()["count"]) for request in requests), 2)

    @with_each_library
    def test_only_a_finish_whose_lease_outlasts_the_wait_goes_with_a_waiting_poll(self, driver, cluster):
        for action, lease in [("fail", 600), ("finish", 3)]:
            topic = cluster.new_topic(SLOW_RETRIES)
            cluster.publish(topic, "x")
            proxy = Proxy(cluster, "/")
            worker = driver.client(**proxy.settings("billing")).worker(topic, lease=lease)
            worker.settle(worker.take(), action, reason="declined")
            wait_for("the result", lambda proxy=proxy: shared_requests(proxy))
            worker.stop_after()
            self.assertEqual([request.headers["X-NSQ-Wait"] for request in shared_requests(proxy)], [None])
