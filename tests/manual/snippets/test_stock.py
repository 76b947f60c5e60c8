"""Stock nsqadmin, and clients with their default settings, on topics that have settings."""

import json
import os

import tools
from harness import nsq_tcp
from harness.http_client import call, get_json
from harness.ports import port_of

from fixture import ClusterTest

# Both requeue at once and without back-off, which a handler chooses. Their configuration is the default.
FAILING = {
    "go": """
func main() {
    consumer, _ := nsq.NewConsumer("%s", "billing", nsq.NewConfig())
    consumer.AddHandler(nsq.HandlerFunc(func(message *nsq.Message) error {
        fmt.Println(message.Attempts)
        message.RequeueWithoutBackoff(0)
        return nil
    }))
    if err := consumer.ConnectToNSQD("%s"); err != nil {
        log.Fatal(err)
    }
    select {}
}
""",
    "python": """
import nsq

def handle(message):
    print(message.attempts)
    message.requeue(delay=0, backoff=False)

nsq.Reader("%s", "billing", message_handler=handle, nsqd_tcp_addresses=["%s"])
nsq.run()
""",
}


class Stock(ClusterTest):
    def sees_twenty_deliveries(self, language, at_leader):
        self.nsquorum(f"channel set {self.topic} billing max_attempts=20")
        self.cluster.publish(self.topic, "always fails")
        node = (self.cluster.leader(self.topic) + (not at_leader)) % self.cluster.count
        lines = self.start(language, FAILING[language] % (self.topic, self.cluster.every("tcp")[node]))
        self.until_equal(lambda: self.left("billing"), 0)
        self.assertEqual([int(line) for line in lines()], [1] + [2] * 19)
        [dead] = self.messages("&channel=billing&state=dead")
        self.assertEqual(dead["body"], b"always fails")

    def test_go_nsq_discards_nothing_at_the_leader(self):
        self.sees_twenty_deliveries("go", at_leader=True)

    def test_go_nsq_discards_nothing_at_another_node(self):
        self.sees_twenty_deliveries("go", at_leader=False)

    def test_pynsq_discards_nothing_at_the_leader(self):
        self.sees_twenty_deliveries("python", at_leader=True)

    def test_pynsq_discards_nothing_at_another_node(self):
        self.sees_twenty_deliveries("python", at_leader=False)

    def admin(self, flag, addresses):
        admin = tools.Admin(os.environ["STOCK_PROGRAMS"], self.folder, [f"--{flag}={one}" for one in addresses])
        self.addCleanup(admin.stop)
        return admin

    def admins_of_all_nodes(self):
        return [
            self.admin("lookupd-http-address", self.cluster.every("lookup_http")),
            self.admin("nsqd-http-address", self.cluster.every("http")),
        ]

    def admins(self):
        """Those that post a click to every node in turn, and one for each node alone."""
        alone = [self.admin("nsqd-http-address", [address]) for address in self.cluster.every("http")]
        return self.admins_of_all_nodes() + alone

    def five_messages_of_which_one_is_dead(self):
        self.nsquorum(f"channel set {self.topic} billing max_attempts=1")
        self.cluster.publish_many(self.topic, [f"invoice {number}" for number in range(5)])
        with nsq_tcp.Client(port_of(self.cluster.every("tcp")[0])) as client:
            client.ok(f"SUB {self.topic} billing".encode())
            client.command(b"RDY 1")
            message_id, _, _ = client.message()
            client.send(b"RDY 0\nREQ " + message_id + b" 0\n")
            self.until_equal(lambda: (self.left("billing"), self.left("billing.dead")), (4, 1))

    def test_nsqadmin_counts_a_dead_letter_once(self):
        self.five_messages_of_which_one_is_dead()
        for admin in self.admins_of_all_nodes():
            page = admin.page(f"/topics/{self.topic}")
            depths = {channel["channel_name"]: channel["depth"] for channel in page["channels"]}
            self.assertEqual((page["message_count"], depths), (5, {"billing": 4, "billing.dead": 1}))
            for channel, depth in depths.items():
                page = admin.page(f"/topics/{self.topic}/{channel}")
                self.assertEqual((page["depth"], page["in_flight_count"], page["deferred_count"]), (depth, 0, 0))

    def test_nsqadmin_destroys_nothing_that_is_protected(self):
        self.five_messages_of_which_one_is_dead()
        self.nsquorum(f"topic set {self.topic} protect=on")
        before = self.messages("&channel=billing")
        self.assertEqual([message["state"] for message in before], ["dead"] + ["waiting"] * 4)
        admins = self.admins()
        for admin in admins:
            for path in (f"/api/topics/{self.topic}{channel}" for channel in ("/billing.dead", "/billing", "")):
                for method, body in (("POST", json.dumps({"action": "empty"})), ("DELETE", None)):
                    _, answer = call(admin.address, method, path, body)
                    # nsqadmin shows the refusal of each node that it has asked.
                    asked = self.cluster.count if admin in admins[:2] else 1
                    self.assertEqual(answer.count(b"409 Conflict"), asked, f"{method} {path}: {answer}")
                    self.assertEqual(self.messages("&channel=billing"), before, f"{method} {path}")
        # nsqadmin tells the lookup services of a deletion before it tells the nodes.
        for address in self.cluster.every("lookup_http"):
            found = get_json(address, f"/lookup?topic={self.topic}")
            self.assertEqual((sorted(found["channels"]), len(found["producers"])), (["billing", "billing.dead"], 3))

        self.nsquorum(f"topic set {self.topic} protect=off")
        admins[0].click("POST", f"/topics/{self.topic}/billing", {"action": "empty"})
        self.until_equal(lambda: (self.left("billing"), self.left("billing.dead")), (0, 1))
