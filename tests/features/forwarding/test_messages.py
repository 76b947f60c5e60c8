"""What travels with a message, and what becomes of a message that the cluster refuses."""

import datetime
import json
import time

from harness import nsq_tcp
from harness.ports import port_of
from harness.waiting import wait_for

from fixture import SharedNodesTest, invoice, numbered, until_equal

MAX_MSG_SIZE = 1000
EPHEMERAL_DEPTH_MAX = 5


def seconds_of(timestamp):
    return datetime.datetime.fromisoformat(timestamp).timestamp()


class Messages(SharedNodesTest):
    HOST_FLAGS = [f"--mem-queue-size={EPHEMERAL_DEPTH_MAX}"]

    def subscribe(self, topic):
        consumer = self.enterContext(nsq_tcp.Client(port_of(self.cluster.tcp)))
        consumer.ok(f"SUB {topic} reader".encode())
        consumer.command(b"RDY 100")
        return consumer

    def test_pub_mpub_and_dpub_over_tcp_reach_a_consumer_of_the_cluster(self):
        consumer = self.subscribe(self.topic)
        every_byte = bytes(range(256))
        with nsq_tcp.Client(port_of(self.host.tcp)) as producer:
            producer.ok(f"PUB {self.topic}".encode(), every_byte)
            producer.ok(f"MPUB {self.topic}".encode(), b"\0\0\0\2" + b"\0\0\0\1a" + b"\0\0\0\1b")
            producer.ok(f"DPUB {self.topic} 100".encode(), b"later")
        delivered = [consumer.message()[1:] for _ in range(4)]
        self.assertEqual(delivered, [(1, body) for body in (every_byte, b"a", b"b", b"later")])

    def test_a_deferred_message_keeps_its_remaining_delay(self):
        delay_s = 600
        self.link.cut(self.topic)
        before = time.time()
        self.host.post("/pub", "later", topic=self.topic, defer=delay_s * 1000)
        published = time.time()
        wait_for("repeated requests", lambda: len(self.link.requests.get(self.topic, [])) >= 4)
        still_cut = time.time()
        count = len(self.link.requests[self.topic])
        # One request may be on its way. Any later one has read the clock after `still_cut`.
        wait_for("another request", lambda: len(self.link.requests[self.topic]) > count + 1)
        self.link.restore(self.topic)
        self.assert_stored(["later"])

        [message] = self.cluster.messages(self.topic)
        self.assertEqual(message["state"], "deferred")
        # The clock of a topic's log may differ a little from the machine's.
        self.assertGreater(seconds_of(message["due"]), before + delay_s - 1)
        remaining_s = seconds_of(message["due"]) - seconds_of(message["timestamp"])
        self.assertLess(remaining_s, delay_s - (still_cut - published))

    def test_given_keys_reach_the_cluster_which_judges_them(self):
        self.cluster.ask("topic", "set", self.topic, "dedup_key=given", "order_key=given")
        for _ in range(2):
            self.host.post("/pub", "first", topic=self.topic, dedup_key="RE-17", order_key="a&b")
        with nsq_tcp.Client(port_of(self.host.tcp)) as producer:
            producer.ok(f"PUB {self.topic}?dedup_key=RE-18&order_key=4711".encode(), b"second")
        self.assert_stored(["first", "second"])
        keys = [(message["dedup_key"], message["order_key"]) for message in self.cluster.messages(self.topic)]
        self.assertEqual(keys, [("RE-17", "a&b"), ("RE-18", "4711")])
        self.assertEqual(self.host.dead_letters(self.topic), [])

    def test_a_topic_without_a_rule_ignores_given_keys(self):
        for _ in range(2):
            self.host.post("/pub", "twice", topic=self.topic, dedup_key="RE-17")
        self.assert_stored(["twice", "twice"])

    def test_a_topic_that_the_cluster_lacks_is_created(self):
        self.host.publish("unknown", ["first"])
        self.assertEqual(self.subscribe("unknown").message()[2], b"first")

    def test_an_ephemeral_topic_keeps_its_newest_messages_in_an_outage(self):
        topic = "events#ephemeral"
        consumer = self.subscribe(topic)
        self.link.cut(topic)
        bodies = numbered(20)
        self.host.publish(topic, bodies)
        until_equal(lambda: self.host.waiting(topic), EPHEMERAL_DEPTH_MAX)
        self.link.restore(topic)
        self.host.until_forwarded(topic)
        self.host.publish(topic, ["last"])
        expected = [*bodies[-EPHEMERAL_DEPTH_MAX:], "last"]
        self.assertEqual([consumer.message()[2].decode() for _ in expected], expected)


class Refusals(SharedNodesTest):
    CLUSTER_FLAGS = [f"--max-msg-size={MAX_MSG_SIZE}", "--max-body-size=5000"]
    HOST_FLAGS = ["--max-msg-size=4000000"]

    def assert_dead(self, *reasons):
        dead_letters = self.host.dead_letters(self.topic)
        self.assertEqual(len(dead_letters), len(reasons), dead_letters)
        for dead_letter, reason in zip(dead_letters, reasons, strict=True):
            self.assertRegex(dead_letter["failure"]["reason"], reason)

    def test_messages_that_are_too_big_become_dead_letters(self):
        largest = "x" * MAX_MSG_SIZE
        # Too big for a message, for a request, and for being sent unannounced.
        too_big = ["x" * size for size in (MAX_MSG_SIZE + 1, 100_000, 3_000_000)]
        self.host.publish(self.topic, [largest, too_big[0], "a", too_big[1], "b", too_big[2], "c"])
        self.assert_stored([largest, "a", "b", "c"])
        self.assert_dead("1001 bytes.*--max-msg-size is 1000", "--max-msg-size", "3000000 bytes.*--max-msg-size")

    def test_a_backlog_above_the_max_body_size_arrives_in_parts(self):
        bodies = numbered(100, "x" * 500)
        self.host.publish(self.topic, bodies)
        self.assert_stored(bodies)

    def test_key_rules_make_dead_letters_and_the_cluster_reports_them(self):
        self.cluster.ask("topic", "set", self.topic, "dedup_key=json:/number")
        conflict = json.dumps({"number": 1, "total": 2})
        self.host.publish(self.topic, [invoice(1), "{}", invoice(1), conflict, invoice(2)])
        self.assert_stored([invoice(1), invoice(2)])
        self.assert_dead("key missing", "key reused")
        text = wait_for("producer_refused", lambda: self.cluster.problems("producer_refused").get(self.topic))
        self.assertIn("127.0.0.1", text)

    def test_a_delay_that_is_too_long_makes_a_dead_letter(self):
        host = self.site.host(self.link.url, "--max-req-timeout=48h")
        host.post("/pub", "tomorrow", topic=self.topic, defer=24 * 3600 * 1000)
        host.publish(self.topic, ["now"])
        self.assert_stored(["now"], host)
        [dead_letter] = host.dead_letters(self.topic)
        self.assertRegex(dead_letter["failure"]["reason"], "delay .* is longer")

    def test_an_ephemeral_topic_drops_a_refused_message(self):
        topic = "events#ephemeral"
        with nsq_tcp.Client(port_of(self.cluster.tcp)) as consumer:
            consumer.ok(f"SUB {topic} reader".encode())
            consumer.command(b"RDY 1")
            self.host.publish(topic, ["x" * (MAX_MSG_SIZE + 1), "next"])
            self.assertEqual(consumer.message()[2], b"next")
        self.host.until_forwarded(topic)
        self.assertEqual([channel["channel_name"] for channel in self.host.stats(topic)["channels"]], ["forward"])

    def test_a_redriven_dead_letter_is_stored_once_behind_later_messages(self):
        self.cluster.ask("topic", "set", self.topic, "order_key=json:/number")
        self.host.publish(self.topic, [invoice(1), "{}", invoice(2)])
        self.assert_stored([invoice(1), invoice(2)])

        self.host.ask("dead", "redrive", self.topic, "forward", "--yes")
        self.assert_stored([invoice(1), invoice(2)])
        self.assert_dead("key missing")

        # The message now belongs to an earlier run of the host, and the answer that accepts it is lost.
        self.host.kill()
        self.host.restart()
        self.cluster.ask("topic", "set", self.topic, "missing_key=store")
        is_lost = iter([True])
        lost = self.link.lose_answers(self.topic, lambda sent: sent.body.endswith(b"{}") and next(is_lost, False))
        self.host.ask("dead", "redrive", self.topic, "forward", "--yes")
        self.assert_stored([invoice(1), invoice(2), "{}"])
        self.assert_dead()
        self.assertEqual(len(lost), 1)

    def test_a_host_reminds_the_cluster_of_its_dead_letters(self):
        self.host.publish(self.topic, ["x" * (MAX_MSG_SIZE + 1)])
        self.host.until_forwarded(self.topic)
        self.assertEqual(self.host.process.stop(), 3)
        # The cluster forgets refusals when it restarts. A host reports with its first request, and then each minute.
        self.cluster.kill()
        self.cluster.restart()
        self.host.restart()
        self.host.publish(self.topic, ["accepted"])
        text = wait_for("producer_refused", lambda: self.cluster.problems("producer_refused").get(self.topic))
        self.assertIn("has reported dead letters (1)", text)
