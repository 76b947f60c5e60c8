"""The resend after an unknown outcome stores once."""

import multiprocessing
import unittest

import nsquorum

from cluster import shared_cluster
from drivers import Driver, expect, play
from proxy import Answer, Proxy, Request, node_error, pass_on, verdict

# A wait beyond the timeout ends the call at once.
END_THE_CALL = {"Retry-After": "3600"}


def store_and_fail(request: Request) -> Answer:
    request.forward()
    return node_error(503, "TIMED_OUT", END_THE_CALL)


class Resending(unittest.TestCase):
    def test_the_next_equal_call_takes_the_id_of_an_unknown_call_once(self) -> None:
        cluster = shared_cluster()

        def scene(driver: Driver) -> None:
            topic = cluster.new_topic()
            proxy = Proxy(cluster, "/publish")
            shop = driver.client(**proxy.settings("shop"))
            headers = {"a": "1", "b": "2"}

            def pay(step: object, **outcome: object) -> Request:
                proxy.usual_step = step
                expect(shop.publish(topic, "pay", headers=headers), **outcome)
                return proxy.requests[-1]

            first = pay(store_and_fail, outcome="unknown")
            proxy.usual_step = pass_on
            expect(shop.publish(cluster.new_topic(), "pay", headers=headers), is_duplicate=False)
            expect(shop.publish(topic, "other", headers=headers), is_duplicate=False)
            expect(shop.publish(topic, "pay"), is_duplicate=False)
            expect(shop.publish(topic, "pay", headers=headers, delay=1), is_duplicate=False)
            self.assertEqual(len({request.call_id() for request in proxy.requests}), 5)

            # The id outlasts resends that fail, and a program that resends until a refusal comes to an end.
            headers = {"b": "2", "a": "1"}
            failed = pay(node_error(503, "DISK_FULL", END_THE_CALL), outcome="unknown")
            pay(node_error(401, "UNKNOWN_TOKEN"), outcome="refused")
            resent = pay(pass_on, outcome="ok", is_duplicate=True)
            self.assertEqual(resent.call_id(), first.call_id())
            self.assertGreater(resent.age_s(), failed.arrived_at - first.arrived_at)
            self.assertEqual(len(cluster.unfinished(topic)), 4)
            pay(pass_on, outcome="ok", is_duplicate=False)

            pay(store_and_fail, outcome="unknown")
            final = node_error(503, "OF_A_LATER_RELEASE", verdict("true", "never"))
            pay(final, outcome="unknown", code="OF_A_LATER_RELEASE")
            self.assertEqual(pay(pass_on, outcome="ok", is_duplicate=False).age_s(), 0)

        # Each call has another trace context among its headers.
        play(self, scene, is_traced=True)

    def test_in_python_a_forked_child_takes_no_id_of_its_parent(self) -> None:
        cluster = shared_cluster()
        topic = cluster.new_topic()
        shop = self.enterContext(nsquorum.Client(**Proxy(cluster, "/publish", [store_and_fail]).settings("shop")))
        self.assertRaises(nsquorum.Unavailable, shop.publish, topic, "pay")
        child = multiprocessing.get_context("fork").Process(target=shop.publish, args=[topic, "pay"])
        child.start()
        child.join()
        self.assertTrue(shop.publish(topic, "pay").is_duplicate)
        self.assertEqual(len(cluster.unfinished(topic)), 2)
