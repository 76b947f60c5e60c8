"""A client stays with the cluster that first served it, and follows only a successor.

Each address is a proxy, so a scene can put another cluster behind it while all scenes share the nodes.
"""

import unittest
from concurrent.futures import ThreadPoolExecutor

from harness.waiting import wait_for

from cluster import Cluster
from drivers import expect, play
from proxy import Answer, HeldAnswer, Proxy, node_error, pass_on, with_short_wait

FOLLOWS = "follows another cluster"
BELONGS = "belongs to another cluster"
# It stores nothing and names no cluster.
DOWN = node_error(500, "DISK_FULL")
STARTING = Answer(500, b"NOK - the node is recovering", {"X-NSQ-Cluster": "unknown"})
RECOVERING = node_error(503, "RECOVERING")
END = node_error(400, "END")
# A client gives its cluster up only after a round of failures, so one round shows too little.
ROUNDS = 2


def address_of(cluster):
    return Proxy(cluster, "/", usual_step=with_short_wait)


def client_of(driver, *proxies):
    return driver.client(servers=[proxy.url for proxy in proxies], token=proxies[0].cluster.token("app"))


def refusals(proxy, path):
    """The requests to `path` that a node has sent away."""
    answered = [request for request in proxy.requests if request.answer and request.path.startswith(path)]
    return [request for request in answered if request.answer.status == 421]


def until_sent_away(proxy):
    def has_refused_both():
        return min(len(refusals(proxy, path)) for path in ("/publish", "/receive")) >= ROUNDS

    wait_for("refusals of a publish and of a poll", has_refused_both)


def said_gone(requests):
    return [request for request in requests if request.headers["X-NSQ-Cluster-Gone"]]


def as_follower(request):
    answer = request.forward()
    answer.headers["x-nsq-not-leader"] = "true"
    return answer


class Clusters(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        with ThreadPoolExecutor() as threads:
            cls.own = Cluster(count=1)
            other = threads.submit(Cluster, count=1)
            backup = f"--from={cls.own.back_up()}"
            restored = threads.submit(Cluster, count=1, restore=[backup])
            drill = threads.submit(Cluster, count=1, restore=[backup, "--drill"])
        cls.other, cls.restored, cls.drill = other.result(), restored.result(), drill.result()
        for cluster in (cls.own, cls.other, cls.restored, cls.drill):
            cls.addClassCleanup(cluster.close)

    def topic_also_in(self, *clusters):
        """In each of these clusters, one message waits."""
        topic = self.own.new_topic()
        for cluster in clusters:
            cluster.configure(topic)
            cluster.publish(topic, "foreign")
        return topic

    def expect_untouched(self, cluster, topic):
        found = [(message["state"], message["attempts"]) for message in cluster.unfinished(topic)]
        self.assertEqual(found, [("waiting", 0)])

    def expect_one_warning(self, driver, stale):
        # The line about a request that keeps failing may quote the node's error, which has the same words.
        lines = [line for line in driver.log_lines(BELONGS, stale.address) if "other_cluster" not in line]
        self.assertEqual(len(lines), 1, lines)

    def test_a_stale_address_gets_and_gives_nothing_while_the_own_cluster_is_down(self):
        def scene(driver):
            topic = self.topic_also_in(self.other)
            home, stale = address_of(self.own), address_of(self.other)
            app = client_of(driver, home, stale)
            expect(app.publish(topic, "first"), outcome="ok")
            home.usual_step = None
            call = app.begin_publish(topic, "second")
            worker = app.worker(topic)
            until_sent_away(stale)
            self.assertNotEqual(worker.health().state, "denied")
            home.usual_step = with_short_wait
            expect(call.take(), outcome="ok")
            worker.settle(expect(worker.take(), body="first"))
            worker.stop_after(expect(worker.take(), body="second"))
            self.expect_untouched(self.other, topic)
            self.expect_one_warning(driver, stale)
            self.assertEqual(driver.log_lines(FOLLOWS, home.address), [])

        play(self, scene)

    def test_a_new_client_waits_for_its_first_address_while_the_others_disagree(self):
        def scene(driver):
            topic = self.topic_also_in(self.other)
            first, stale, third = address_of(self.own), address_of(self.other), address_of(self.own)
            first.usual_step = first.ping_step = DOWN
            expect(client_of(driver, first, stale, third).publish(topic, "x", timeout=1), outcome="not stored")
            third.pings.clear()
            call = client_of(driver, first, stale, third).begin_publish(topic, "first")
            worker = client_of(driver, first, stale, third).worker(topic)
            wait_for("two rounds of pings for each client", lambda: len(third.pings) >= 2 * ROUNDS)
            self.assertEqual(stale.requests + third.requests, [])
            self.assertEqual({ping.headers["X-NSQ-Cluster"] for ping in stale.pings}, {"unknown"})
            first.usual_step = with_short_wait
            expect(call.take(), outcome="ok")
            worker.stop_after(expect(worker.take(), body="first"))
            self.expect_untouched(self.other, topic)

        play(self, scene)

    def test_a_new_client_trusts_no_address_while_another_one_is_starting(self):
        def scene(driver):
            topic = self.topic_also_in(self.other)
            first, stale, third = address_of(self.own), address_of(self.other), address_of(self.own)
            first.usual_step = first.ping_step = DOWN
            third.ping_step = STARTING
            stale.ping_step = None
            call = client_of(driver, first, stale, third).begin_publish(topic, "x")
            wait_for("two rounds of pings", lambda: len(third.pings) >= ROUNDS)
            stale.ping_step = pass_on
            seen = len(third.pings)
            wait_for("two more rounds", lambda: len(third.pings) >= seen + ROUNDS)
            self.assertEqual(stale.requests + third.requests, [])
            first.usual_step = with_short_wait
            expect(call.take(), outcome="ok")
            self.expect_untouched(self.other, topic)

        play(self, scene)

    def test_a_new_client_needs_more_running_nodes_than_starting_ones_and_all_must_agree(self):
        def scene(driver):
            topic = self.topic_also_in(self.other)
            first, stale, down = address_of(self.own), address_of(self.other), address_of(self.own)
            first.usual_step, first.ping_step = RECOVERING, STARTING
            down.usual_step = down.ping_step = DOWN
            expect(client_of(driver, first, stale, down).publish(topic, "x", timeout=1), outcome="not stored")
            self.assertEqual(stale.requests, [])
            healthy = [address_of(self.own) for _ in range(2)]
            expect(client_of(driver, first, down, *healthy).publish(topic, "x"), outcome="ok")
            outvoted = client_of(driver, down, healthy[0], stale, address_of(self.other))
            expect(outvoted.publish(topic, "x", timeout=1), outcome="not stored")
            self.expect_untouched(self.other, topic)

        play(self, scene)

    def test_a_new_client_with_two_addresses_waits_while_the_first_one_starts(self):
        def scene(driver):
            topic = self.topic_also_in(self.other)
            first, stale = address_of(self.own), address_of(self.other)
            first.usual_step, first.ping_step = RECOVERING, STARTING
            call = client_of(driver, first, stale).begin_publish(topic, "x")
            wait_for("two rounds", lambda: len(first.pings) >= ROUNDS or stale.requests)
            first.ping_step = pass_on
            first.usual_step = with_short_wait
            expect(call.take(), outcome="ok")
            self.assertEqual(stale.requests, [])
            self.expect_untouched(self.other, topic)

        play(self, scene)

    def test_a_new_client_asks_its_first_address_again_after_a_failure(self):
        def scene(driver):
            topic = self.topic_also_in(self.other)
            first, stale = address_of(self.own), address_of(self.other)
            first.script = iter([DOWN])
            expect(client_of(driver, first, stale).publish(topic, "x"), outcome="ok")
            self.assertEqual(stale.requests, [])

        play(self, scene)

    def test_a_new_client_passes_a_first_address_that_falls_silent(self):
        def scene(driver):
            topic = self.own.new_topic()
            first, second = address_of(self.own), address_of(self.own)
            first.usual_step, first.ping_step = RECOVERING, HeldAnswer()
            self.addCleanup(first.ping_step.released.set)
            # Other addresses may be silent for 6 s.
            expect(client_of(driver, first, second).publish(topic, "x", timeout=5.9), outcome="ok")

        play(self, scene)

    def test_a_failure_at_the_first_address_names_the_cluster_too(self):
        def without_majority(request):
            named = {"x-nsq-cluster": request.forward().headers["x-nsq-cluster"]}
            failure = node_error(503, "TIMED_OUT")
            failure.headers |= named
            return failure

        def scene(driver):
            topic = self.topic_also_in(self.other)
            first, stale = address_of(self.own), address_of(self.other)
            first.script = iter([without_majority])
            expect(client_of(driver, first, stale).publish(topic, "x"), outcome="ok")
            self.assertEqual([request.answer.status for request in stale.requests], [421])
            self.expect_untouched(self.other, topic)

        play(self, scene)

    def test_a_new_client_takes_the_name_on_which_the_answering_addresses_agree(self):
        def scene(driver):
            topic = self.topic_also_in(self.other)
            first, stale, third = address_of(self.own), address_of(self.other), address_of(self.own)
            first.usual_step = first.ping_step = DOWN
            stale.ping_step = None
            expect(client_of(driver, first, stale, third).publish(topic, "x"), outcome="ok")
            self.assertEqual([request.answer.status for request in stale.requests], [421])
            self.assertEqual([len(proxy.pings) for proxy in (first, third)], [1, 1])
            self.expect_untouched(self.other, topic)

        play(self, scene)

    def test_a_new_client_goes_on_without_a_name_if_no_address_gives_one(self):
        def scene(driver):
            topic = self.own.new_topic()
            for count in (2, 3):
                first, *others = [address_of(self.own) for _ in range(count)]
                first.usual_step = first.ping_step = DOWN
                for proxy in others:
                    proxy.ping_step = DOWN
                expect(client_of(driver, first, *others).publish(topic, "x"), outcome="ok")
                self.assertEqual([request.headers["X-NSQ-Cluster"] for request in others[0].requests], [None])
                self.assertEqual({len(proxy.pings) for proxy in others}, {1})

        play(self, scene)

    def test_a_new_client_sends_nothing_if_its_time_ends_before_all_addresses_have_answered(self):
        def scene(driver):
            topic = self.topic_also_in(self.other)
            first, stale, slow = address_of(self.own), address_of(self.other), address_of(self.own)
            first.usual_step = first.ping_step = DOWN
            slow.ping_step = HeldAnswer()
            self.addCleanup(slow.ping_step.released.set)
            shop = client_of(driver, first, stale, slow)
            expect(shop.publish(topic, "x", timeout=2), outcome="not stored")
            slow.ping_step = pass_on
            first.usual_step = pass_on
            expect(shop.publish(topic, "x"), outcome="ok")
            self.assertEqual(stale.requests, [])

        play(self, scene)

    def test_another_cluster_is_the_cause_only_if_nothing_else_has_failed(self):
        def scene(driver):
            topic = self.topic_also_in(self.other)
            home, *stale = address_of(self.own), address_of(self.other), address_of(self.other)
            shop = client_of(driver, home, *stale)
            expect(shop.publish(topic, "x"), outcome="ok")
            blaming = driver.log_lines("OTHER_CLUSTER")
            home.usual_step = None
            # The fifth failure is logged, and is that of a stale address.
            expect(shop.publish(topic, "x", timeout=3), outcome="unknown", code="NO_ANSWER")
            self.assertEqual(driver.log_lines("OTHER_CLUSTER"), blaming)
            home.usual_step = pass_on
            home.node = self.drill.nodes[0]
            expect(shop.publish(topic, "y", timeout=2), outcome="not stored", code="OTHER_CLUSTER")

        play(self, scene)

    def test_most_addresses_may_be_stale_without_a_denial_or_a_doubt(self):
        def scene(driver):
            topic = self.topic_also_in(self.other)
            home, *stale = address_of(self.own), address_of(self.other), address_of(self.other)
            home.script = iter([pass_on, *[DOWN] * ROUNDS, END])
            app = client_of(driver, home, *stale)
            expect(app.publish(topic, "first"), outcome="ok")
            expect(app.publish(topic, "second"), outcome="refused", code="END")
            self.expect_untouched(self.other, topic)
            for proxy in stale:
                self.expect_one_warning(driver, proxy)

        play(self, scene)

    def test_a_restored_cluster_is_followed_at_another_address_and_the_older_one_is_left_for_good(self):
        def scene(driver):
            topic = self.topic_also_in(self.restored)
            old, new = address_of(self.own), address_of(self.restored)
            shop = client_of(driver, old, new)
            expect(shop.publish(topic, "first"), outcome="ok")
            worker = client_of(driver, old, new).worker(topic)
            worker.settle(expect(worker.take(), body="first"))
            self.own.until_states(topic)
            old.usual_step = None
            expect(shop.publish(topic, "second"), outcome="ok")
            worker.settle(expect(worker.take(), body="foreign"))
            worker.stop_after(expect(worker.take(), body="second"))
            self.assertEqual(len(driver.log_lines(FOLLOWS, new.address)), 2, "one line for each client")

            old.usual_step = pass_on
            new.script = iter([DOWN] * ROUNDS)
            expect(shop.publish(topic, "third"), outcome="ok")
            self.assertTrue(refusals(old, "/publish"))
            self.assertEqual([self.own.states(topic), self.restored.states(topic)], [[], ["waiting"]])

        play(self, scene)

    def test_a_first_call_goes_on_at_the_own_cluster_if_another_one_confirms_it_late(self):
        def scene(driver):
            topic = self.topic_also_in(self.other)
            held = HeldAnswer()
            stale, home = Proxy(self.other, "/", [held, DOWN]), address_of(self.own)
            stale.ping_step = DOWN
            shop = client_of(driver, stale, home)
            late = shop.begin_publish(topic, "late")
            wait_for("the held answer", held.arrived.is_set)
            expect(shop.publish(topic, "first"), outcome="ok")
            held.released.set()
            expect(late.take(), outcome="ok")
            self.assertEqual(stale.requests[0].answer.status, 200)
            self.assertEqual(self.own.states(topic), ["waiting", "waiting"])
            self.expect_one_warning(driver, stale)

        play(self, scene)

    def test_a_late_answer_of_the_older_cluster_does_not_lead_back(self):
        def scene(driver):
            topic = self.topic_also_in(self.restored)
            held = HeldAnswer()
            proxy = Proxy(self.own, "/", [pass_on, held])
            shop = client_of(driver, proxy)
            expect(shop.publish(topic, "early"), outcome="ok")
            late = shop.begin_publish(topic, "late")
            wait_for("the held answer", held.arrived.is_set)
            proxy.node = self.restored.nodes[0]
            expect(shop.publish(topic, "first"), outcome="ok")
            name = proxy.requests[-1].answer.headers["x-nsq-cluster"]
            held.released.set()
            expect(late.take(), outcome="ok")
            expect(shop.publish(topic, "second"), outcome="ok")
            self.assertEqual(proxy.requests[-1].headers["X-NSQ-Cluster"], name)
            self.assertEqual(len(driver.log_lines(FOLLOWS, proxy.address)), 1)

        play(self, scene)

    def test_the_search_for_a_leader_does_not_move_to_a_restored_cluster(self):
        def scene(driver):
            topic = self.topic_also_in(self.restored)
            follower, restored = Proxy(self.own, "/", usual_step=as_follower), address_of(self.restored)
            shop = client_of(driver, follower, restored)
            for _ in range(3):
                expect(shop.publish(topic, "x"), outcome="ok")
            self.assertEqual([ping.answer.status for ping in restored.pings], [421])
            self.expect_untouched(self.restored, topic)

        play(self, scene)

    def test_a_drill_is_not_followed_even_at_the_same_address_nor_a_stranger_in_its_place(self):
        def scene(driver):
            topic = self.topic_also_in(self.drill, self.other)
            home, drill, stale = address_of(self.own), address_of(self.drill), address_of(self.other)
            app = client_of(driver, home, drill, stale)
            expect(app.publish(topic, "first"), outcome="ok")
            home.node = self.drill.nodes[0]
            call = app.begin_publish(topic, "second")
            worker = app.worker(topic)
            until_sent_away(stale)
            for path in ("/publish", "/receive"):
                self.assertTrue(said_gone(refusals(home, path)))
            self.assertEqual(said_gone(drill.requests + stale.requests), [])
            home.node = self.own.nodes[0]
            expect(call.take(), outcome="ok")
            worker.settle(expect(worker.take(), body="first"))
            worker.stop_after(expect(worker.take(), body="second"))
            self.expect_untouched(self.drill, topic)
            self.expect_untouched(self.other, topic)

        play(self, scene)

    def test_a_cluster_that_is_made_anew_at_the_same_address_is_followed(self):
        def scene(driver):
            topic = self.topic_also_in(self.other)
            home = address_of(self.own)
            shop = client_of(driver, home)
            expect(shop.publish(topic, "first"), outcome="ok")
            worker = client_of(driver, home).worker(topic)
            worker.settle(expect(worker.take(), body="first"))
            self.own.until_states(topic)
            home.node = self.other.nodes[0]
            expect(shop.publish(topic, "second"), outcome="ok")
            worker.settle(expect(worker.take(), body="foreign"))
            worker.stop_after(expect(worker.take(), body="second"))
            self.assertEqual(self.other.unfinished(topic), [])
            self.assertEqual(len(driver.log_lines(FOLLOWS, home.address)), 2, "one line for each client")

        play(self, scene)

    def test_a_stranger_at_one_former_address_is_not_followed_while_another_is_only_down(self):
        def scene(driver):
            topic = self.topic_also_in(self.other)
            reused, kept = address_of(self.own), address_of(self.own)
            reused.script = iter([pass_on, DOWN])
            shop = client_of(driver, reused, kept)
            for _ in range(2):
                expect(shop.publish(topic, "x"), outcome="ok")
            reused.node = self.other.nodes[0]
            kept.script = iter([DOWN] * (ROUNDS + 1))
            expect(shop.publish(topic, "x"), outcome="ok")
            self.assertGreaterEqual(len(refusals(reused, "/publish")), ROUNDS)
            self.expect_untouched(self.other, topic)

        play(self, scene)

    def test_a_stranger_at_the_only_known_address_is_not_followed_while_the_own_cluster_has_another(self):
        def scene(driver):
            topic = self.topic_also_in(self.other)
            reused, unused = address_of(self.own), address_of(self.own)
            shop = client_of(driver, reused, unused)
            expect(shop.publish(topic, "x"), outcome="ok")
            reused.node = self.other.nodes[0]
            expect(shop.publish(topic, "x"), outcome="ok")
            self.expect_untouched(self.other, topic)

        play(self, scene)
