"""A worker ends although a handler hangs, and its health and its log say only what is true."""

import unittest

from harness.waiting import wait_for

from cluster import SLOW_RETRIES
from drivers import expect, with_each_library
from proxy import Answer, Proxy, node_error, pass_on, with_long_lease, with_short_wait

SHORT_LEASE_S = 1
HUNG = {"concurrency": 2, "lease": SHORT_LEASE_S, "handler_timeout": 0.1}


class Stopping(unittest.TestCase):
    @with_each_library
    def test_a_hung_handler_ends_a_stopping_worker_with_stuck_or_the_error_that_stopped_it(self, driver, cluster):
        hung = []

        def hung_worker(topic, later_polls):
            cluster.publish(topic, "hung")
            # A message that comes later than its short lease goes back, and needs another poll.
            proxy = Proxy(cluster, "/receive", usual_step=with_long_lease)
            worker = driver.client(**proxy.settings("billing")).worker(topic, **HUNG)
            hung.append(worker.take())
            proxy.usual_step = later_polls
            return worker

        topic = cluster.new_topic(SLOW_RETRIES)
        asked = hung_worker(topic, with_short_wait)
        refused = hung_worker(cluster.new_topic(SLOW_RETRIES), node_error(404, "CHANNEL_NOT_FOUND"))
        asked.ask_to_stop()
        expect(asked.end.take(), outcome="stuck")
        if driver.name == "asyncio":
            driver.until_logged("STUCK", topic)
        expect(refused.end.take(), outcome="refused", code="CHANNEL_NOT_FOUND")
        for message in hung:
            asked.settle(message)

    @with_each_library
    def test_a_refused_worker_is_stopped_while_its_last_handler_runs(self, driver, cluster):
        topic = cluster.new_topic()
        cluster.publish(topic, "slow")
        proxy = Proxy(cluster, "/receive", [pass_on], usual_step=node_error(404, "CHANNEL_NOT_FOUND"))
        worker = driver.client(**proxy.settings("billing")).worker(topic, concurrency=2)
        message = worker.take()
        self.assertIn("CHANNEL_NOT_FOUND", worker.until_health("stopped").last_error)
        worker.settle(message)
        expect(worker.end.take(), outcome="refused")
        self.assertEqual(cluster.unfinished(topic), [])

    @with_each_library
    def test_an_overdue_handler_is_not_stuck_while_its_lease_lasts(self, driver, cluster):
        topic = cluster.new_topic(SLOW_RETRIES)
        cluster.publish(topic, "slow")
        worker = driver.client(**cluster.settings("billing")).worker(topic, lease=600, handler_timeout=0.1)
        message = worker.take()
        driver.until_logged("overdue", message.id, topic)
        state = worker.health().state
        worker.stop_after(message)
        self.assertEqual(state, "working")

    @with_each_library
    def test_an_unconfirmed_lease_is_doubtful_until_it_is_renewed(self, driver, cluster):
        def grant_nothing(request):
            return node_error(503, "TIMED_OUT") if "extend" in request.actions() else with_long_lease(request)

        topic = cluster.new_topic()
        cluster.publish(topic, "x")
        proxy = Proxy(cluster, "/", usual_step=grant_nothing)
        worker = driver.client(**proxy.settings("billing")).worker(topic, lease=SHORT_LEASE_S)
        message = worker.take()
        wait_for("the doubt", lambda: worker.is_lease_lost(message))
        proxy.next_request()
        proxy.usual_step = pass_on
        wait_for("the renewal", lambda: not worker.is_lease_lost(message))
        worker.stop_after(message)
        self.assertEqual(driver.log_lines("lost the lease", topic), [])

    @with_each_library
    def test_a_worker_stays_denied_while_another_node_is_down_and_keeps_its_last_error(self, driver, cluster):
        topic = cluster.new_topic()
        denying = [Proxy(cluster, "/", usual_step=node_error(401, "UNKNOWN_TOKEN")) for _ in range(2)]
        denying[0].script = iter([with_short_wait])
        down = Proxy(cluster, "/", usual_step=Answer(502, b"Bad Gateway"))
        servers = [proxy.url for proxy in [*denying, down]]
        worker = driver.client(servers=servers, token=cluster.token("billing")).worker(topic)
        wait_for("a second round of denials", lambda: len(denying[1].requests) > 1)
        state = worker.health().state
        worker.stop_after()
        self.assertEqual(state, "denied")
        self.assertEqual(len(driver.log_lines("is denied", topic)), 1)
        self.assertTrue(worker.health().last_error)
