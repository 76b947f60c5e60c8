"""A worker with quick handlers holds more messages than it runs, and keeps none of them from an idle worker.

Each driver's handler returns at once from a message with the body `quick`, and does not announce it.
"""

import base64
import json
import re
import time
import unittest

from harness.waiting import until, wait_for

from cluster import SLOW_RETRIES
from drivers import expect, with_each_library
from proxy import OF_NODE, Answer, Proxy, with_long_lease

# The libraries' constants.
AHEAD_MAX = 200
ROUND_TRIP_MAX_S = 0.05
POLL_WAIT_S = 2

CONCURRENCY = 2
# No scene publishes more at once to a worker that is warm.
BATCH = 10


def from_afar(request):
    """With the longest round trip that counts, a handler is quick even on a busy machine."""
    if request.actions():
        time.sleep(ROUND_TRIP_MAX_S)
    return with_long_lease(request)


def asked(request):
    return int(request.query().get("count", 0))


def open_polls(proxy):
    return [request for request in proxy.requests if request.is_poll() and not request.answer]


def actions_for(proxy, receipt):
    items = [item for request in proxy.requests for item in request.items()]
    return [item["action"] for item in items if item["receipt"] == receipt and item["action"] != "extend"]


def distant_worker(driver, cluster, topic, concurrency=CONCURRENCY, **options):
    proxy = Proxy(cluster, "/", usual_step=from_afar)
    return proxy, driver.client(**proxy.settings("billing")).worker(topic, concurrency=concurrency, **options)


def warm_up(proxy, cluster, topic, unfinished=()):
    def asks_for_a_batch():
        # A waiting poll shows the round trip only if its answer is full.
        cluster.publish(topic, *["quick"] * 2 * CONCURRENCY)
        cluster.until_states(topic, *unfinished)
        return min(map(asked, open_polls(proxy)), default=0) >= BATCH

    wait_for("a poll that fetches ahead", asks_for_a_batch)


def warm_worker(driver, cluster, topic, unfinished=(), **options):
    """A worker that has seen only quick messages, and waits for a whole batch."""
    proxy, worker = distant_worker(driver, cluster, topic, **options)
    warm_up(proxy, cluster, topic, unfinished)
    return proxy, worker


class FetchingAhead(unittest.TestCase):
    @with_each_library
    def test_quick_handlers_wait_for_no_result_and_the_worker_holds_a_bounded_number(self, driver, cluster):
        def count_held(request):
            delivered = len(proxy.deliveries())
            settled = sum(len(sent.actions()) for sent in proxy.requests if sent.answer or sent is request)
            held.append(asked(request) + delivered - settled)
            return from_afar(request)

        held = []
        topic = cluster.new_topic(SLOW_RETRIES)
        proxy, worker = warm_worker(driver, cluster, topic)
        proxy.usual_step = count_held
        cluster.publish(topic, *["quick"] * 4 * AHEAD_MAX)
        cluster.until_states(topic)
        worker.stop_after()
        self.assertGreater(max(request.actions().count("finish") for request in proxy.requests), CONCURRENCY)
        self.assertLessEqual(max(held), CONCURRENCY + AHEAD_MAX)
        self.assertEqual({request.answer.status for request in proxy.requests}, {200})

    @with_each_library
    def test_one_place_or_a_channels_limit_forbids_it(self, driver, cluster):
        for concurrency, settings in [(1, {}), (2, {"max_in_flight": "50"}), (2, {"max_attempts": "1"})]:
            topic = cluster.new_topic(settings)
            cluster.publish(topic, *["quick"] * BATCH)
            proxy, worker = distant_worker(driver, cluster, topic, concurrency)
            cluster.until_states(topic)
            worker.stop_after()
            self.assertEqual(max(map(asked, proxy.requests)), concurrency, settings)

    @with_each_library
    def test_one_slow_handler_ends_it(self, driver, cluster):
        topic = cluster.new_topic(SLOW_RETRIES)
        proxy, worker = warm_worker(driver, cluster, topic)
        cluster.publish(topic, "slow")
        slow = worker.take()
        time.sleep(2 * CONCURRENCY * ROUND_TRIP_MAX_S)
        worker.settle(slow)
        wait_for("a modest poll", lambda: list(map(asked, open_polls(proxy))) == [CONCURRENCY])
        worker.stop_after()

    @with_each_library
    def test_a_suddenly_hanging_worker_keeps_no_message_from_an_idle_one(self, driver, cluster):
        topic = cluster.new_topic(SLOW_RETRIES)
        proxy, hanging = warm_worker(driver, cluster, topic)
        cluster.publish(topic, *"abcde")
        hung = [hanging.take() for _ in range(CONCURRENCY)]
        wait_for("a return", lambda: any("return" in request.actions() for request in proxy.requests))
        states = ["in_flight"] * 2 + ["waiting"] * 3
        until(lambda: not open_polls(proxy) and cluster.states(topic) == states, "the worker asks for nothing")
        delivered = len(proxy.deliveries())
        idle = driver.client(**cluster.settings("billing")).worker(topic)
        for body in "cd":
            idle.settle(expect(idle.take(), body=body, attempts=1))
        idle.stop_after(expect(idle.take(), body="e", attempts=1))
        self.assertEqual(len(proxy.deliveries()), delivered)
        hanging.stop_after(*hung)
        self.assertTrue(hanging.empty())
        self.assertEqual(cluster.unfinished(topic), [])

    @with_each_library
    def test_a_last_attempt_waits_for_a_free_handler(self, driver, cluster):
        def make_last_attempt_due(request):
            answer = from_afar(request)
            if request.messages():
                proxy.usual_step = from_afar
                cluster.request("POST", "/channel/retry", topic=topic, channel="billing")
                filling.append(request)
            return answer

        def later_polls():
            return [request for request in proxy.requests[proxy.requests.index(filling[0]) + 1 :] if request.is_poll()]

        filling = []
        topic = cluster.new_topic({"max_attempts": "2", "retry": "1h"})
        cluster.publish(topic, "last")
        cluster.settle(topic, cluster.receive(topic), "retry")
        proxy, worker = warm_worker(driver, cluster, topic, unfinished=["deferred"])
        proxy.usual_step = make_last_attempt_due
        proxy.next_request()
        cluster.publish(topic, *"ab")
        first, second = worker.take(), worker.take()
        until(lambda: bool(later_polls()) and not open_polls(proxy), "the busy worker has asked, and asks no more")
        self.assertEqual({request.headers["X-NSQ-Ahead"] for request in later_polls()}, {"true"})
        self.assertEqual([message for request in later_polls() for message in request.messages()], [])
        worker.settle(first)
        worker.stop_after(second, expect(worker.take(), body="last", attempts=2, is_last_attempt=True))
        self.assertEqual(cluster.unfinished(topic), [])

    @with_each_library
    def test_an_empty_answer_can_forbid_it(self, driver, cluster):
        topic = cluster.new_topic(SLOW_RETRIES)
        proxy, worker = warm_worker(driver, cluster, topic)
        cluster.configure(topic, {"max_in_flight": "50"})
        wait_for("a modest poll", lambda: list(map(asked, open_polls(proxy))) == [CONCURRENCY])
        worker.stop_after()

    @with_each_library
    def test_a_stop_begins_no_waiting_message_and_costs_it_no_attempt(self, driver, cluster):
        topic = cluster.new_topic(SLOW_RETRIES)
        _, worker = warm_worker(driver, cluster, topic)
        cluster.publish(topic, *"abc")
        worker.stop_after(*[worker.take() for _ in range(CONCURRENCY)])
        self.assertTrue(worker.empty())
        successor = driver.client(**cluster.settings("billing")).worker(topic)
        successor.stop_after(expect(successor.take(), body="c", attempts=1))

    @with_each_library
    def test_waiting_messages_begin_in_order_and_a_repeat_only_replaces_the_lease(self, driver, cluster):
        def deliver_c_twice(request):
            answer = json.loads(from_afar(request).body)
            if len(answer.get("messages", [])) == 4:
                answer["messages"].insert(2, answer["messages"][2] | {"receipt": "replaced"})
            return Answer(200, json.dumps(answer).encode(), OF_NODE)

        topic = cluster.new_topic(SLOW_RETRIES)
        proxy, worker = warm_worker(driver, cluster, topic)
        proxy.usual_step = deliver_c_twice
        proxy.next_request()
        cluster.publish(topic, *"abcd")
        first, second = worker.take(), worker.take()
        worker.settle(first)
        worker.settle(expect(worker.take(), body="c"))
        worker.stop_after(second, expect(worker.take(), body="d"))
        self.assertEqual(actions_for(proxy, "replaced"), [])
        self.assertEqual(cluster.unfinished(topic), [])

    @with_each_library
    def test_a_waiting_message_whose_lease_has_ended_goes_back(self, driver, cluster):
        def answer_late(request):
            # A short lease makes a short wait, and after an empty answer the worker fetches no more ahead.
            request.path = re.sub(r"wait=\w+", f"wait={POLL_WAIT_S}s", request.path)
            answer = from_afar(request)
            if any(base64.b64decode(message["body"]) != b"quick" for message in request.messages()):
                proxy.usual_step = from_afar
                late.extend(request.messages())
                time.sleep(POLL_WAIT_S + 1)
            return answer

        late = []
        topic = cluster.new_topic(SLOW_RETRIES)
        proxy, worker = distant_worker(driver, cluster, topic, lease=1)
        proxy.usual_step = answer_late
        proxy.next_request()
        warm_up(proxy, cluster, topic)
        cluster.publish(topic, *"abc")
        for _ in range(3):
            worker.settle(expect(worker.take(), attempts=1))
        cluster.until_states(topic)
        worker.stop_after()
        self.assertEqual(actions_for(proxy, late[2]["receipt"]), ["return"])
