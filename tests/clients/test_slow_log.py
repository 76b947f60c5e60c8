"""A Java worker renews its leases while its logger hangs. Go's own tests show the same."""

import unittest

from harness.waiting import wait_for

from cluster import SLOW_RETRIES, single_node
from drivers import Driver, Mailbox, expect
from proxy import Answer, Proxy, Request, node_error, with_long_lease

# The first may have begun before the logger hung.
RENEWALS = 3


def deny_polls(request: Request) -> Answer:
    return node_error(401, "UNKNOWN_TOKEN") if request.is_poll() else request.forward()


class SlowLog(unittest.TestCase):
    def setUp(self) -> None:
        """A handler holds a message."""
        self.cluster = single_node()
        self.topic = self.cluster.new_topic(SLOW_RETRIES)
        self.driver = Driver("java")
        self.addCleanup(self.driver.process.kill)
        self.proxy = Proxy(self.cluster, "/", usual_step=with_long_lease)
        billing = self.driver.client(**self.proxy.settings("billing"))
        self.worker = billing.worker(self.topic, concurrency=2, lease=3)
        self.cluster.publish(self.topic, "slow")
        self.worker.take()

    def hold_log(self, words: str) -> Mailbox:
        log = self.driver.begin("hold_log", words=words)
        expect(log.take(), outcome="ok")
        return log

    def renewals(self) -> int:
        return sum("extend" in request.actions() for request in self.proxy.requests)

    def expect_renewals_while_held(self, log: Mailbox) -> None:
        expect(log.take(), outcome="held")
        before = self.renewals()
        wait_for("more renewals", lambda: self.renewals() >= before + RENEWALS)
        self.worker.health()

    def test_the_line_about_a_failed_handler(self) -> None:
        log = self.hold_log("the handler failed")
        self.cluster.publish(self.topic, "failing")
        self.worker.settle(self.worker.take(), "fail", reason="declined")
        self.expect_renewals_while_held(log)

    def test_the_line_about_a_denial(self) -> None:
        log = self.hold_log("is denied")
        self.proxy.usual_step = deny_polls
        self.expect_renewals_while_held(log)
