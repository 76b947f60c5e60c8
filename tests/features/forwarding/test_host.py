"""What a forwarding node refuses, what it tells its operator, and how it stops."""

import json
import threading

from harness import nsq_tcp
from harness.http_client import call
from harness.ports import port_of
from harness.processes import PATIENCE_S
from harness.waiting import wait_for

from fixture import FLAGS, ONE_DISK, SharedNodesTest, nsquorum, numbered, until_equal


class OnlyForwards(SharedNodesTest):
    def test_a_subscription_is_refused_and_takes_no_message(self):
        self.link.cut(self.topic)
        self.host.publish(self.topic, ["waits"])
        for channel in ("forward", "other"):
            with self.subTest(channel), nsq_tcp.Client(port_of(self.host.tcp)) as consumer:
                consumer.command(f"SUB {self.topic} {channel}".encode())
                kind, text = consumer.frame()
                self.assertEqual(kind, nsq_tcp.ERROR)
                self.assertIn(b"only forwards", text)
        self.link.restore(self.topic)
        self.assert_stored(["waits"])

    def test_channels_settings_and_forwarded_requests_are_refused(self):
        self.host.publish(self.topic, ["first"])
        self.host.until_forwarded(self.topic)
        forwarded = self.link.requests[self.topic][0]
        for path, body in [
            (f"/channel/create?topic={self.topic}&channel=other", None),
            (f"/topic/configure?topic={self.topic}&dedup_key=body", None),
            (f"/channel/configure?topic={self.topic}&channel=forward&max_attempts=5", None),
            (f"/receive?topic={self.topic}&channel=forward", None),
            forwarded,
        ]:
            with self.subTest(path):
                status, answer = call(self.host.http, "POST", path, body)
                self.assertIn(status, range(400, 500), answer)
                self.assertEqual(json.loads(answer)["message"], "FORWARDING_NODE")
        topics_file = self.site.folder / "topics.toml"
        topics_file.write_text("[topics.applied.channels.billing]\n")
        self.assertIn("only forwards", self.host.ask("apply", topics_file, "--yes", code=2).stderr)
        self.assert_stored(["first"])

    def test_the_directory_of_an_ordinary_node_is_refused_and_kept(self):
        node = self.site.node("ordinary")
        node.serve()
        node.post("/topic/create", topic="orders")
        node.post("/channel/create", topic="orders", channel="kept")
        node.publish("orders", ["stays"])
        node.process.stop()
        node.launch(f"--forward-to={self.link.url}")
        self.assertNotEqual(node.process.wait(PATIENCE_S), 0)
        self.assertIn("topic orders has the channel kept", node.process.last_line())
        self.assertNotIn("orders", self.link.requests)
        node.serve()
        self.assertEqual(node.bodies("orders"), ["stays"])

    def test_flags_of_a_member_are_refused(self):
        node = self.site.node("member")
        for flag in (f"--join={self.cluster.peer}", f"--cluster-seeds={node.peer}", "--audit-topic=audit"):
            with self.subTest(flag):
                refused = nsquorum(*node.arguments([*FLAGS, f"--forward-to={self.link.url}", flag]), code=2)
                self.assertRegex(refused.stderr, f"forward-to.*{flag.partition('=')[0]}")

    def test_the_first_log_line_and_status_say_that_ok_means_one_disk(self):
        for text in (self.host.process.text().splitlines()[0], self.host.ask("status").stdout):
            self.assertIn(ONE_DISK, text)
            self.assertIn(self.link.url, text)
        self.assertNotIn(ONE_DISK, self.cluster.ask("status").stdout)


class Retiring(SharedNodesTest):
    CLUSTER_FLAGS = ["--max-msg-size=100"]

    def test_node_check_passes_only_if_nothing_waits_or_is_dead(self):
        host = self.site.host(self.link.url, "--node-name=host")

        def check(code):
            return host.ask("node", "check", "host", code=code).stdout

        check(0)
        self.link.cut(self.topic)
        host.post("/pub", "deferred", topic=self.topic, defer=600_000)
        # Without waiting: a script that retires the host asks right after its last publish.
        check(3)
        host.publish(self.topic, ["x" * 101])
        self.assertIn("2 messages to forward and 0 dead letters", check(3))
        self.link.restore(self.topic)
        host.until_forwarded(self.topic)
        self.assertIn("0 messages to forward and 1 dead letter", check(3))
        host.ask("dead", "discard", self.topic, "forward", "--all", "--yes")
        check(0)

    def test_sigterm_forwards_what_waits(self):
        host = self.site.host(self.link.url)
        producer = self.enterContext(nsq_tcp.Client(port_of(host.tcp)))
        is_stopping = threading.Event()

        def deliver_when_stopping(request):
            is_stopping.wait(PATIENCE_S)
            return self.link.deliver(request)

        self.link.rules[self.topic] = deliver_when_stopping
        producer.ok(f"PUB {self.topic}".encode(), b"under way")
        wait_for("a request", lambda: self.link.requests.get(self.topic))
        host.publish(self.topic, numbered(100))
        host.process.terminate()
        with self.assertRaises(nsq_tcp.Closed):
            while True:
                producer.frame()
        is_stopping.set()
        self.assertEqual(host.process.wait(PATIENCE_S), 0)
        self.assertEqual(self.cluster.bodies(self.topic), ["under way", *numbered(100)])

    def test_sigterm_without_a_cluster_exits_with_3_and_keeps_the_backlog(self):
        host = self.site.host(self.link.url)
        self.link.cut(self.topic)
        host.publish(self.topic, numbered(3))
        self.assertEqual(host.process.stop(), 3)
        self.assertIn("(3 waiting, 0 dead); keep this disk", host.process.text())
        self.link.restore(self.topic)
        host.restart()
        self.assert_stored(numbered(3), host)


class NotForwarding(SharedNodesTest):
    def test_each_cause_is_named_and_loses_nothing(self):
        # One test for all causes, because each becomes a problem only after ten seconds.
        foreign = "the answer is not that of an nsquorum node"
        destinations = {
            "web-server": ((200, b"<html>Welcome</html>"), foreign),
            "says-ok": ((200, b"OK"), foreign),
            "accepts-none": ((200, b'{"accepted":0,"refused":[],"max_msg_size":1000}'), foreign),
            "nsqd": ((404, b'{"message":"NOT_FOUND"}'), "no route /forward"),
            "proxy": ((502, b"<html>Bad Gateway</html>"), "status 502"),
        }
        absent = self.site.node("absent")
        lonely = self.site.host(f"http://{absent.http}")
        lonely.publish(self.topic, numbered(3))
        for topic, (answer, _) in destinations.items():
            self.link.rules[topic] = lambda _, answer=answer: answer
            self.cluster.create(topic)
            self.host.publish(topic, numbered(3))

        until_equal(lambda: self.host.problems("not_forwarding").keys(), destinations.keys())
        problems = self.host.problems("not_forwarding")
        for topic, (_, cause) in destinations.items():
            self.assertRegex(problems[topic], f"{self.link.url}: .*{cause}")
            self.assertEqual(self.host.waiting(topic), 3)
        wait_for("not_forwarding", lambda: lonely.problems("not_forwarding"))
        status = " ".join(lonely.ask("status").stdout.split())
        self.assertRegex(status, f"^OK, but some messages .*{absent.http}: Connection refused")
        self.assertIn(ONE_DISK, status)

        for topic in destinations:
            self.link.restore(topic)
        for topic in destinations:
            self.host.until_forwarded(topic)
            self.assertEqual(self.cluster.bodies(topic), numbered(3))
        until_equal(lambda: self.host.problems("not_forwarding"), {})
