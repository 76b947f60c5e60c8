"""The cluster stores each message of a host once and in order, whatever happens to requests and nodes."""

import base64
import itertools
import json
import shutil
import threading

from harness.nodes import seed_flags
from harness.waiting import wait_for

from fixture import SharedNodesTest, invoice, numbered, until_equal

# The bytes of a request that name its run.
RUN = slice(4, 12)


class LostAnswers(SharedNodesTest):
    def test_lost_answers_repeat_no_message(self):
        is_lost = itertools.cycle([True, False, False, False])
        lost = self.link.lose_answers(self.topic, lambda _: next(is_lost))
        bodies = numbered(30)
        self.host.publish(self.topic, bodies)
        self.assert_stored(bodies)
        self.assertGreater(len(lost), 1)

    def test_equal_bodies_stay_separate_messages(self):
        is_lost = iter([True])
        self.link.lose_answers(self.topic, lambda _: next(is_lost, False))
        self.host.publish(self.topic, ["same"] * 5)
        self.assert_stored(["same"] * 5)

    def test_a_refusal_whose_answer_is_lost_still_makes_a_dead_letter(self):
        # An order key refuses a message without hiding repeats, as a dedup key would.
        self.cluster.ask("topic", "set", self.topic, "order_key=json:/number")
        is_lost = iter([True, True])
        lost = self.link.lose_answers(self.topic, lambda request: b"no key" in request.body and next(is_lost, False))
        self.host.publish(self.topic, [invoice(1), invoice(2), "no key", invoice(3), invoice(4)])
        self.assert_stored([invoice(number) for number in (1, 2, 3, 4)])
        self.assertEqual([len(json.loads(answer)["refused"]) for answer in lost], [1, 1])
        (dead,) = self.host.dead_letters(self.topic)
        self.assertEqual(base64.b64decode(dead["body"]), b"no key")

    def test_late_copies_of_requests_store_nothing(self):
        bodies = numbered(6)
        for batch in (bodies[:3], bodies[3:]):
            self.host.publish(self.topic, batch)
            self.host.until_forwarded(self.topic)
        for request in reversed(self.link.requests[self.topic]):
            self.assertEqual(self.link.deliver(request)[0], 200)
        self.assert_stored(bodies)

    def test_a_request_that_its_repeat_has_overtaken_stores_nothing(self):
        self.link.cut(self.topic)
        bodies = numbered(6)
        self.host.publish(self.topic, bodies[:3])
        delayed = wait_for("a request", lambda: self.link.requests.get(self.topic))[0]
        self.link.restore(self.topic)
        self.host.publish(self.topic, bodies[3:])
        self.host.until_forwarded(self.topic)
        self.assertEqual(self.link.deliver(delayed)[0], 200)
        self.assert_stored(bodies)

    def test_a_cut_topic_does_not_hold_up_another(self):
        self.link.cut("held-up")
        self.host.publish("held-up", ["waits"])
        wait_for("a request", lambda: self.link.requests.get("held-up"))
        self.host.publish(self.topic, ["goes on"])
        self.assert_stored(["goes on"])
        self.assertEqual(self.host.waiting("held-up"), 1)


class Kills(SharedNodesTest):
    def publish_without_answer(self, host, bodies):
        """Returns when the cluster has stored some of the messages, of which the host knows nothing."""
        lost = self.link.lose_answers(self.topic, lambda _: True)
        host.publish(self.topic, bodies)
        wait_for("a lost answer", lambda: lost)
        self.link.cut(self.topic)

    def test_a_host_killed_before_the_answer_repeats_nothing(self):
        bodies = numbered(30)
        for batch in (bodies[:10], bodies[10:20]):
            self.publish_without_answer(self.host, batch)
            self.host.kill()
            self.host.restart()
        self.host.publish(self.topic, bodies[20:])
        self.link.restore(self.topic)
        self.assert_stored(bodies)

    def test_a_cluster_killed_before_the_answer_repeats_nothing(self):
        bodies = numbered(20)
        self.publish_without_answer(self.host, bodies[:10])
        self.cluster.kill()
        self.link.restore(self.topic)
        self.host.publish(self.topic, bodies[10:])
        self.cluster.restart()
        self.assert_stored(bodies)

    def test_kills_at_both_ends_under_traffic_lose_and_repeat_nothing(self):
        bodies = []
        for number, victim in enumerate([self.host, self.cluster] * 2):
            for batch in range(10):
                published = numbered(20, f"{number}.{batch}")
                self.host.publish(self.topic, published)
                bodies += published
            victim.kill()
            victim.restart()
        self.assert_stored(bodies)

    def test_a_new_leader_knows_what_the_killed_one_has_stored(self):
        nodes = [self.site.node(f"node{number}") for number in range(3)]
        for node in nodes:
            node.launch(*seed_flags(nodes))
        for node in nodes:
            until_equal(lambda node=node: node.ask("status", code=None).returncode, 0)
        nodes[0].create(self.topic)
        links = [self.site.link(node) for node in nodes]
        host = self.site.host(",".join(link.url for link in links))
        is_killed = threading.Event()
        lost = [link.lose_answers(self.topic, lambda _: not is_killed.is_set()) for link in links]
        bodies = numbered(20)
        host.publish(self.topic, bodies)
        wait_for("a lost answer at each address", lambda: all(lost))

        [status] = nodes[0].rows("status")
        [leader_port] = [node["http_port"] for node in status["nodes"] if node["id"] == status["topics"][0]["leader"]]
        [leader] = [node for node in nodes if node.ports.port("http") == leader_port]
        leader.kill()
        is_killed.set()
        host.until_forwarded(self.topic)
        nodes.remove(leader)
        self.assertEqual(nodes[0].bodies(self.topic), bodies)

    def test_two_hosts_from_one_directory_lose_and_repeat_nothing(self):
        original = self.site.host(self.link.url)
        self.link.cut(self.topic)
        before = numbered(5, "before")
        original.publish(self.topic, before)
        wait_for("a request", lambda: self.link.requests.get(self.topic))
        original.kill()
        copy = self.site.node("copy")
        shutil.copytree(original.data, copy.data)
        for host in (original, copy):
            host.serve(*original.flags)
            # Both hosts give these messages the same numbers.
            host.publish(self.topic, numbered(5, host.name))
        self.link.restore(self.topic)
        for host in (original, copy):
            host.until_forwarded(self.topic)
        stored = self.cluster.bodies(self.topic)
        self.assertEqual(len(stored), 15, stored)
        for host in (original, copy):
            own = [body for body in stored if body.startswith(("before", host.name))]
            self.assertEqual(own, before + numbered(5, host.name))


class Clones(SharedNodesTest):
    def clone_of(self, original):
        """A host whose first run the cluster takes for that of `original`, as after a snapshot of its memory."""
        original.publish(self.topic, ["first of the original"])
        original.until_forwarded(self.topic)
        shared_run = self.link.requests[self.topic][0].body[RUN]
        link = self.site.link(self.cluster)

        def deliver_under_shared_run(request):
            body = bytearray(request.body)
            if body[RUN] == link.requests[self.topic][0].body[RUN]:
                body[RUN] = shared_run
            return link.deliver(request._replace(body=bytes(body)))

        link.rules[self.topic] = deliver_under_shared_run
        return self.site.host(link.url, name="clone")

    def test_a_clone_of_a_running_host_loses_nothing(self):
        clone = self.clone_of(self.host)
        # The first has the number and the body of the original's message.
        of_clone = ["first of the original", *numbered(3, "clone")]
        clone.publish(self.topic, of_clone)
        clone.until_forwarded(self.topic)
        self.host.publish(self.topic, numbered(3))
        self.assert_stored(["first of the original", *of_clone, *numbered(3)])
        self.assertIn("another machine forwards", clone.process.text())
        self.assertNotIn("another machine forwards", self.host.process.text())

    def test_a_clone_that_is_behind_the_original_loses_nothing(self):
        clone = self.clone_of(self.host)
        self.host.publish(self.topic, numbered(5))
        self.host.until_forwarded(self.topic)
        clone.publish(self.topic, numbered(2, "clone"))
        self.assert_stored(["first of the original", *numbered(5), *numbered(2, "clone")], clone)
