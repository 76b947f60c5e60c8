"""Three members and a host leave an earlier release under the hold, go back, and are upgraded for good.

`./dev prove way-back` builds that release and runs this file. Its name keeps it out of unittest's discovery.
"""

import base64
import contextlib
import http.client
import json
import os
import secrets
import threading
import unittest.mock
from concurrent.futures import ThreadPoolExecutor

from harness.http_client import answers, call, get_json
from harness.nodes import seed_flags
from harness.nsq_tcp import Client
from harness.waiting import wait_for

from fixture import BINARY, ENVIRONMENT, KEEP, Site, invoice, nsquorum, until_equal

EARLIER = os.environ["NSQUORUM_OTHER_BINARY"]
HOLD_VARIABLE = "NSQUORUM_HOLD_FEATURE_LEVEL"
HEADERS_LEVEL = 15
BILLING = "topic=invoices&channel=billing"
TOPICS = """
[topics.invoices]
dedup_key = "json:/customer,json:/number"
order_key = "json:/customer"
compression = "on"
protect = "on"
[topics.invoices.channels.kept]
[topics.invoices.channels.billing]
order = "on"
http_receive = "on"
max_attempts = 100
"""


def post_at_any(nodes, path, body=None):
    """The first answer with status 200, or None."""
    for node in nodes:
        with contextlib.suppress(OSError, http.client.HTTPException):
            status, answer = call(node.http, "POST", path, body)
            if status == 200:
                return answer
    return None


def level_of(binary: str) -> int:
    """The feature level that a new node of this program announces."""
    with Site() as site:
        node = site.node("node", binary)
        node.serve()
        return wait_for("the node's level", lambda: get_json(node.http, "/cluster/status")["nodes"][0]["feature_level"])


class WayBack(unittest.TestCase):
    def setUp(self):
        self.site = self.enterContext(Site())
        self.earlier_level = level_of(EARLIER)
        self.present_level = level_of(BINARY)
        self.enterContext(unittest.mock.patch.dict(ENVIRONMENT, {HOLD_VARIABLE: str(self.earlier_level)}))
        self.key = f"--encryption-key-file={self.site.write('key', secrets.token_hex(32))}"
        self.members = [self.site.node(f"member{number}", EARLIER) for number in range(3)]
        self.first = self.members[0]
        for node in self.members:
            node.launch(*seed_flags(self.members), *self.flags_of(node))
        self.until_healthy()
        self.first.ask("apply", "--yes", self.site.write("topics.toml", TOPICS))
        self.host = self.site.node("host", EARLIER)
        self.host.serve("--forward-to=" + ",".join(f"http://{node.http}" for node in self.members), KEEP)
        self.sent = {"direct": 0, "forwarded": 0}
        self.booked = {"direct": 0, "forwarded": 0}

    def flags_of(self, node):
        return [self.key, f"--topology-zone={node.name}", "--audit-topic=audit", "--msg-timeout=3s"]

    def until_healthy(self):
        wait_for("all members", lambda: all(answers(node.http, "/ready") for node in self.members))
        wait_for("a healthy cluster", lambda: self.first.ask("status", code=None).returncode == 0)

    def produce(self, customer, nodes, stop):
        while not stop.wait(0.05):
            body = json.dumps({"customer": customer, "number": self.sent[customer], "note": "invoice " * 200})
            wait_for("an OK", lambda body=body: post_at_any(nodes, "/pub?topic=invoices", body))
            self.sent[customer] += 1

    def consume(self, stop):
        while not stop.wait(0.002):
            answer = post_at_any(self.members, f"/receive?{BILLING}&count=2&wait=200ms")
            for message in json.loads(answer)["messages"] if answer else []:
                fields = json.loads(base64.b64decode(message["body"]))
                booked = self.booked[fields["customer"]]
                # A restore, and a lost answer, deliver again.
                self.assertLessEqual(fields["number"], booked, "it has overtaken another")
                self.booked[fields["customer"]] = max(booked, fields["number"] + 1)
                item = {"receipt": message["receipt"], "action": "finish"}
                post_at_any(self.members, f"/settle?{BILLING}", json.dumps({"items": [item]}))

    @contextlib.contextmanager
    def load(self, **nodes_by_customer):
        stop_producers = threading.Event()
        stop_consumer = threading.Event()
        with ThreadPoolExecutor(3) as pool, contextlib.ExitStack() as ending:
            consumer = pool.submit(self.consume, stop_consumer)
            producers = [pool.submit(self.produce, *item, stop_producers) for item in nodes_by_customer.items()]
            for callback in (consumer.result, stop_consumer.set, stop_producers.set):
                ending.callback(callback)
            yield
            stop_producers.set()
            for producer in producers:
                producer.result()
            until_equal(lambda: self.booked, self.sent)
        stored = [json.loads(body) for body in self.first.bodies("invoices")]
        for customer, count in self.sent.items():
            self.assertEqual([one["number"] for one in stored if one["customer"] == customer], list(range(count)))

    def roll(self, binary, level):
        for node in [*self.members, self.host]:
            self.assertEqual(node.process.stop(), 0)
            node.binary = binary
            node.restart()
            self.until_healthy()
        for node in (self.first, self.host):
            self.assertEqual(get_json(node.http, "/cluster/status")["feature_level"], level)

    def end_messages_in_all_ways(self):
        ask = self.first.ask
        self.first.create("ends", "dedup_key=json:/number", "dedup_conflict=store", "max_defer=48h")
        ask("channel", "set", "ends", "work", "http_receive=on", "max_attempts=3", "retry=1h", "rate=100/s")
        ask("channel", "create", "ends", "library")
        self.host.publish("ends", [*map(invoice, [1, 1, 2, 3, 4]), '{"number": 1, "other": 1}', "no key"])
        self.host.until_forwarded("ends")
        ask("pub", "ends", invoice(9), "--defer=24h")
        if self.earlier_level >= HEADERS_LEVEL:
            ask("pub", "ends", invoice(10), "--header=type=invoice")
        for item in ({"action": "finish"}, {"action": "retry", "reason": "busy"}, {"action": "bury", "reason": "bad"}):
            [message] = json.loads(post_at_any(self.members, "/receive?topic=ends&channel=work&wait=5s"))["messages"]
            body = json.dumps({"items": [item | {"receipt": message["receipt"]}]})
            self.first.post("/settle", body, topic="ends", channel="work")
        ids = [message["id"] for message in self.first.messages("ends")]
        for id in ids[1:]:
            ask("channel", "finish", "ends", "library", f"--id={id}", "--yes")
        for channel in ("kept", "work"):
            ask("channel", "finish", "ends", channel, f"--id={ids[3]}", "--yes")
        ask("key", "release", "ends", f"--id={ids[3]}", "--force", "--yes")
        ask("channel", "seek", "ends", "replay", "--to=begin", "--yes")
        with Client(int(self.first.tcp.rpartition(":")[2])) as client:
            client.ok(b"SUB ends library")
            client.send(b"RDY 1\n")
            for answer in [b"REQ %s 0\n"] * 5 + [b"FIN %s\n"]:
                client.message()
                client.send(answer % ids[0].encode())
            wait_for("a given-up message", lambda: self.first.rows("dead", "list", "ends", "library", "--given-up"))
        ask("export", "ends", f"--to={self.site.folder / 'export'}")

    def ends(self):
        found = [[letter["id"] for letter in self.host.dead_letters("ends")]]
        for message in self.first.rows("peek", "ends", "--count=100"):
            detail = get_json(self.first.http, f"/api/v1/message?topic=ends&id={message['id']}")
            facts = ("channel", "state", "outcome", "failure", "withdrawn")
            places = [[place.get(fact) for fact in facts] for place in detail["channels"]]
            found.append([message["id"], message["body"], message.get("headers"), message.get("key_released"), places])
        return found

    def rebuild(self, command):
        """The first member goes on alone after this command, and the others join with empty directories."""
        for node in self.members[1:]:
            node.lose_disk()
        nsquorum(*command, f"--data-path={self.first.data}", self.key)
        self.first.serve(*self.flags_of(self.first))
        for node in self.members[1:]:
            node.serve(f"--join={self.first.peer}", *self.flags_of(node))
        self.until_healthy()

    def test_nothing_is_lost_doubled_or_reordered(self):
        vault = self.site.folder / "vault"
        with self.load(direct=self.members, forwarded=[self.host]):
            self.roll(BINARY, self.earlier_level)
            self.end_messages_in_all_ways()
        ends = self.ends()
        # Only a host's messages outlast a restore to an earlier moment.
        with self.load(forwarded=[self.host]):
            self.first.ask("backup", f"--to={vault}", self.key)
            in_backup = self.sent["forwarded"]
            wait_for("messages that the backup lacks", lambda: self.booked["forwarded"] > in_backup + 20)
            self.first.lose_disk()
            self.rebuild(["restore", f"--from={vault}"])
            self.first.kill()
            self.rebuild(["recover", "--yes"])
        with self.load(direct=self.members, forwarded=[self.host]):
            self.roll(EARLIER, self.earlier_level)
            self.assertEqual(self.ends(), ends)
        # The earlier program reads the backup that the later one has written.
        with unittest.mock.patch("fixture.BINARY", EARLIER):
            nsquorum("restore", f"--from={vault}", f"--data-path={self.site.folder / 'restored'}", self.key)
        restored = self.site.node("restored", EARLIER)
        restored.serve(self.key)
        self.assertEqual(restored.bodies("ends"), self.first.bodies("ends"))
        restored.kill()
        del ENVIRONMENT[HOLD_VARIABLE]
        with self.load(direct=self.members, forwarded=[self.host]):
            self.roll(BINARY, self.present_level)
        self.assertEqual(self.ends(), ends)
        print(f"figure: {self.sent} invoices, each stored once and in order")
