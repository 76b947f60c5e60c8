"""Three members and two hosts leave the previous release under the hold, go back, and are upgraded for good.

`./dev prove way-back` builds that release and runs this file. Its name keeps it out of unittest's discovery.
"""

import base64
import collections
import contextlib
import http.client
import json
import os
import re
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
CUSTOMERS = ("direct", "host", "other_host")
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
[topics.plain.channels.kept]
"""


def post_at_any(nodes, path, body=None):
    """The first answer with status 200, or None."""
    for node in nodes:
        with contextlib.suppress(OSError, http.client.HTTPException):
            status, answer = call(node.http, "POST", path, body)
            if status == 200:
                return answer
    return None


def counter(node, series):
    """0 for a counter that has not begun."""
    found = re.search(rf"(?m)^{re.escape(series)} (.+)", call(node.http, "GET", "/metrics")[1].decode())
    return float(found[1]) if found else 0


def comparisons(node, outcome):
    return counter(node, f'nsquorum_state_comparisons_total{{outcome="{outcome}"}}')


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
        self.other_host = self.site.node("other_host", BINARY)
        for host in (self.host, self.other_host):
            host.serve("--forward-to=" + ",".join(f"http://{node.http}" for node in self.members), KEEP)
        self.nodes_of = {"direct": self.members, "host": [self.host], "other_host": [self.other_host]}
        self.sent = dict.fromkeys(CUSTOMERS, 0)
        self.booked = dict.fromkeys(CUSTOMERS, 0)
        self.acknowledged_plain = {customer: [] for customer in CUSTOMERS}
        self.repeated_deliveries = 0

    def flags_of(self, node):
        zone = f"--topology-zone={node.name}"
        return [self.key, zone, "--audit-topic=audit", "--msg-timeout=3s", "--scrub-interval=1s"]

    def until_healthy(self):
        wait_for("all members", lambda: all(answers(node.http, "/ready") for node in self.members))
        wait_for("a healthy cluster", lambda: self.first.ask("status", code=None).returncode == 0)

    def produce(self, customer, stop):
        """`invoices` drops the producer's retries by their key. `plain` has no key, so it gets no retries."""
        nodes = self.nodes_of[customer]
        while not stop.wait(0.1):
            number = self.sent[customer]
            body = json.dumps({"customer": customer, "number": number, "note": "invoice " * 200})
            wait_for("an OK", lambda body=body: post_at_any(nodes, "/pub?topic=invoices", body))
            if post_at_any([nodes[number % len(nodes)]], "/pub?topic=plain", f"{customer} {number}"):
                self.acknowledged_plain[customer].append(number)
            self.sent[customer] += 1

    def consume(self, stop, is_restored):
        finished = set()
        while not stop.wait(0.002):
            answer = post_at_any(self.members, f"/receive?{BILLING}&count=2&wait=200ms")
            for message in json.loads(answer)["messages"] if answer else []:
                fields = json.loads(base64.b64decode(message["body"]))
                customer = fields["customer"]
                number = fields["number"]
                self.assertLessEqual(number, self.booked[customer], "it has overtaken another")
                if number == self.booked[customer]:
                    self.booked[customer] += 1
                else:
                    self.repeated_deliveries += 1
                # Only a restore brings back a message whose finish was confirmed.
                if not is_restored:
                    self.assertNotIn((customer, number), finished)
                item = {"receipt": message["receipt"], "action": "finish"}
                settled = post_at_any(self.members, f"/settle?{BILLING}", json.dumps({"items": [item]}))
                if settled and json.loads(settled)["results"] == ["done"]:
                    finished.add((customer, number))

    @contextlib.contextmanager
    def load(self, customers=CUSTOMERS, is_restored=False):
        stop_producers = threading.Event()
        stop_consumer = threading.Event()
        with ThreadPoolExecutor(1 + len(customers)) as pool, contextlib.ExitStack() as ending:
            consumer = pool.submit(self.consume, stop_consumer, is_restored)
            producers = [pool.submit(self.produce, customer, stop_producers) for customer in customers]
            for callback in (consumer.result, stop_consumer.set, stop_producers.set):
                ending.callback(callback)
            yield
            stop_producers.set()
            for producer in producers:
                producer.result()
            until_equal(lambda: self.booked, self.sent)
        self.assert_stored_once_and_in_order()

    def assert_stored_once_and_in_order(self):
        stored = [json.loads(body) for body in self.first.bodies("invoices")]
        for customer, count in self.sent.items():
            self.assertEqual([one["number"] for one in stored if one["customer"] == customer], list(range(count)))
        for host in (self.host, self.other_host):
            wait_for(f"the cluster to have everything of {host.name}", lambda host=host: host.waiting("plain") == 0)
        plain = self.first.bodies("plain")
        self.assertEqual([body for body, count in collections.Counter(plain).items() if count > 1], [])
        for customer, numbers in self.acknowledged_plain.items():
            # A publish without an OK may be stored too, at any place.
            acknowledged = [f"{customer} {number}" for number in numbers]
            self.assertTrue(acknowledged, customer)
            self.assertEqual([body for body in plain if body in acknowledged], acknowledged)

    def scrub(self):
        """Waits for a whole pass of each member's scrub, and for replicas that agree. None may have found a fault."""

        def passes(node):
            return counter(node, "nsquorum_scrubs_total")

        def confirmations():
            return sum(comparisons(node, "confirmed") for node in self.members)

        confirmed_before = confirmations()
        # The pass that ends next may have begun earlier.
        targets = {node: passes(node) + 2 for node in self.members}
        wait_for("the scrubs", lambda: all(passes(node) >= target for node, target in targets.items()), pause_s=0.5)
        wait_for("replicas that agree", lambda: confirmations() > confirmed_before, pause_s=0.5)
        for node in self.members:
            self.assertEqual(counter(node, "nsquorum_scrub_damages_total"), 0, node.name)
            self.assertEqual(comparisons(node, "diverged"), 0, node.name)
            self.assertEqual(comparisons(node, "disputed"), 0, node.name)

    def replace_program(self, node, binary):
        # A host may stop with a backlog, because its producer goes on.
        self.assertIn(node.process.stop(), [0] if node in self.members else [0, 3])
        node.binary = binary
        node.restart()
        self.until_healthy()

    def roll(self, binary, level):
        """The two hosts swap their programs, so a host of each release meets each mixture of members."""
        for node in self.members:
            self.replace_program(node, binary)
            self.scrub()
        self.replace_program(self.other_host, self.host.binary)
        self.replace_program(self.host, binary)
        for node in (self.first, self.host):
            until_equal(lambda node=node: get_json(node.http, "/cluster/status")["feature_level"], level)

    def end_messages_in_all_ways(self):
        ask = self.first.ask
        self.first.create("ends", "dedup_key=json:/number", "dedup_conflict=store", "max_defer=48h")
        ask("channel", "set", "ends", "work", "http_receive=on", "max_attempts=3", "retry=1h", "rate=100/s")
        ask("channel", "create", "ends", "library")
        self.host.publish("ends", [*map(invoice, [1, 1, 2, 3, 4]), '{"number": 1, "other": 1}', "no key"])
        self.host.until_forwarded("ends")
        ask("pub", "ends", invoice(9), "--defer=24h")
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
            node.launch(f"--join={self.first.peer}", *self.flags_of(node))
        for node in self.members:
            node.until_serving()
        self.until_healthy()

    def test_nothing_is_lost_doubled_or_reordered(self):
        vault = self.site.folder / "vault"
        with self.load():
            self.roll(BINARY, self.earlier_level)
            self.end_messages_in_all_ways()
        ends = self.ends()
        # Only a host's messages outlast a restore to an earlier moment.
        with self.load(["host", "other_host"], is_restored=True):
            self.first.ask("backup", f"--to={vault}", self.key)
            in_backup = self.sent["host"]
            wait_for("messages that the backup lacks", lambda: self.booked["host"] > in_backup + 20)
            self.first.lose_disk()
            self.rebuild(["restore", f"--from={vault}"])
            self.first.kill()
            self.rebuild(["recover", "--yes"])
        with self.load():
            self.roll(EARLIER, self.earlier_level)
            self.assertEqual(self.ends(), ends)
        # The earlier program reads the backup that the later one has written.
        with unittest.mock.patch("fixture.BINARY", EARLIER):
            nsquorum("restore", f"--from={vault}", f"--data-path={self.site.folder / 'restored'}", self.key)
        restored = self.site.node("restored", EARLIER)
        restored.serve(*self.flags_of(restored))
        self.assertEqual(restored.bodies("ends"), self.first.bodies("ends"))
        restored.kill()
        del ENVIRONMENT[HOLD_VARIABLE]
        with self.load():
            self.roll(BINARY, self.present_level)
        self.assertEqual(self.ends(), ends)
        print(f"figure: {self.sent} invoices, each stored once and in order")
        print(f"figure: {self.repeated_deliveries} deliveries were repeats after a restore or an unconfirmed finish")
