"""Answers over HTTP, TCP and the command say what happened. All tests share one node, and each has its own topic."""

import base64
import contextlib
import gzip
import http.client
import json
import shlex
import struct
import subprocess
import tempfile
import unittest

from harness import nsq_tcp
from harness.nodes import Node
from harness.processes import PATIENCE_S
from harness.waiting import until

from fixture import BINARY, ENVIRONMENT, with_defaults

HOUR_S = 3600
DAY_S = 24 * HOUR_S
LEASE_MAX_S = 900
SELLER_WITH_VAT_ID = "<PartyTaxScheme><CompanyID>DE1</CompanyID><TaxScheme><ID>VAT</ID></TaxScheme></PartyTaxScheme>"
SELLER_WITHOUT_SCHEME = "<PartyIdentification><ID>1</ID></PartyIdentification>"


def invoice(number, seller=SELLER_WITH_VAT_ID, encoding="UTF-8"):
    """Its bytes are UTF-8, whatever it declares."""
    return (
        f'<?xml version="1.0" encoding="{encoding}"?><Invoice><ID>{number}</ID><IssueDate>2026-12-01</IssueDate>'
        "<InvoiceTypeCode>380</InvoiceTypeCode>"
        f"<AccountingSupplierParty><Party>{seller}</Party></AccountingSupplierParty></Invoice>"
    ).encode()


class Answers(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        folder = cls.enterClassContext(tempfile.TemporaryDirectory(prefix="answers-"))
        cls.node = Node(BINARY, folder)
        cls.addClassCleanup(cls.node.stop)
        cls.node.start(with_defaults(f"--max-req-timeout={HOUR_S}s --max-msg-timeout={LEASE_MAX_S}s"), env=ENVIRONMENT)
        cls.node.until_serving()

    def setUp(self):
        self.topic = self._testMethodName[:64]
        self.channel = f"topic={self.topic}&channel=billing"

    def request(self, method, path, body=None, headers=None, status=200):
        """Returns the answer's text and headers."""
        with contextlib.closing(http.client.HTTPConnection(self.node.http, timeout=PATIENCE_S)) as connection:
            connection.request(method, path, body, headers or {})
            answer = connection.getresponse()
            text = answer.read().decode()
        self.assertEqual(answer.status, status, text)
        return text, answer.headers

    def get(self, path):
        return self.request("GET", path)[0]

    def whole_id(self, number):
        """Of the topic's message with this number."""
        next_id = json.loads(self.get(f"/topic/settings?topic={self.topic}"))["next_id"]
        return f"{next_id[:6]}{number:010x}"

    def post(self, path, body=None, **options):
        return self.request("POST", path, body, **options)[0]

    def nsquorum(self, arguments, code=0):
        command = [BINARY, *shlex.split(arguments), "--server", self.node.http]
        done = subprocess.run(command, input="", capture_output=True, text=True, env=ENVIRONMENT, timeout=PATIENCE_S)
        self.assertEqual(done.returncode, code, done)
        return done

    def configure_topic(self, settings):
        self.post(f"/topic/configure?topic={self.topic}&{settings}")

    def configure_channel(self, settings="http_receive=on"):
        self.post(f"/channel/configure?{self.channel}&{settings}")

    def publish(self, *bodies, **options):
        for body in bodies:
            self.post(f"/pub?topic={self.topic}", body, **options)

    def stored_bodies(self):
        lines = self.get(f"/messages?topic={self.topic}").splitlines()
        return [base64.b64decode(json.loads(line)["body"]) for line in lines]

    def receive(self):
        (message,) = json.loads(self.post(f"/receive?{self.channel}&lease=10m"))["messages"]
        return message

    def settle(self, message, action, **fields):
        items = [{"receipt": message["receipt"], "action": action, **fields}]
        return json.loads(self.post(f"/settle?{self.channel}", json.dumps({"items": items})))

    def found_ids(self, text):
        lines = self.nsquorum(f"find {self.topic} {text} --json").stdout.splitlines()
        return [json.loads(line)["message"]["id"] for line in lines]

    def test_a_returned_message_keeps_its_place_and_its_only_attempt(self):
        self.configure_channel("http_receive=on&max_attempts=1")
        self.publish(b"first", b"second")
        message = self.receive()
        self.assertEqual(self.settle(message, "return"), {"results": ["done"]})
        self.assertEqual(self.settle(message, "return"), {"results": ["lost"]})
        again = self.receive()
        self.assertEqual((again["id"], again["attempts"]), (self.whole_id(1), 1))

    def test_an_extension_beyond_the_limit_is_reported_as_cut(self):
        self.configure_channel()
        self.publish(b"slow")
        message = self.receive()
        self.assertEqual(self.settle(message, "extend", lease="11m"), {"results": ["done"]})
        # The limit counts from the delivery, so even a lease of exactly the limit no longer fits.
        for lease in (f"{LEASE_MAX_S}s", "1h"):
            answer = self.settle(message, "extend", lease=lease)
            (cut,) = answer["cut"]
            self.assertEqual((answer["results"], cut["item"]), (["done"], 0))
            self.assertTrue(LEASE_MAX_S / 2 < cut["seconds"] < LEASE_MAX_S, cut)

    def test_a_delay_is_cut_only_beyond_the_longest_step(self):
        self.configure_channel("http_receive=on&max_attempts=5&retry=10m,24h")
        self.publish(b"first", b"second")
        self.assertEqual(self.settle(self.receive(), "retry", delay="6h"), {"results": ["done"]})
        answer = self.settle(self.receive(), "retry", delay="48h")
        self.assertEqual(answer, {"results": ["done"], "cut": [{"item": 0, "seconds": DAY_S}]})

    def test_mpub_refuses_gzip_and_pub_stores_it(self):
        packed = gzip.compress(b"first\nsecond\n")
        declared = {"Content-Encoding": "gzip"}
        refusal = self.post(f"/mpub?topic={self.topic}", packed, headers=declared, status=415)
        self.assertEqual(json.loads(refusal)["message"], "BODY_COMPRESSED")
        self.publish(packed, headers=declared)
        self.post(f"/mpub?topic={self.topic}", b"only declared", headers=declared)
        self.assertEqual(self.stored_bodies(), [packed, b"only declared"])

    def test_a_refused_batch_names_the_message_and_the_missing_part(self):
        self.configure_topic("dedup_key=json:/seller,json:/number")
        bodies = [b'{"seller":1,"number":1}', b'{"seller":1}', b'{"seller":1,"number":3}']
        place = "(message 2 of the batch, for json:/number)"

        refusal = json.loads(self.post(f"/mpub?topic={self.topic}", b"\n".join(bodies), status=400))
        self.assertEqual(refusal["message"], "KEY_MISSING")
        self.assertIn(place, refusal["detail"])

        batch = struct.pack(">I", len(bodies)) + b"".join(struct.pack(">I", len(body)) + body for body in bodies)
        with nsq_tcp.Client(self.node.ports.port("tcp")) as client:
            client.command(f"MPUB {self.topic}".encode(), batch)
            kind, text = client.frame()
        self.assertEqual((kind, text.split()[0]), (nsq_tcp.ERROR, b"E_BAD_MESSAGE"))
        self.assertIn(place, text.decode())
        self.assertEqual(self.stored_bodies(), [])

    def test_find_only_suggests_a_short_id(self):
        self.publish(b"no digits")
        short = self.whole_id(1).lstrip("0")
        self.assertEqual(self.nsquorum(f"find {self.topic} {short} --json", code=1).stdout, "")
        self.assertIn(f"--id {self.whole_id(1)}", self.nsquorum(f"find {self.topic} {short}", code=1).stderr)
        hits = json.loads(self.get(f"/api/v1/find?topic={self.topic}&q={short}"))["hits"]
        self.assertEqual([hit["by"] for hit in hits], ["id"])

    def test_find_suggests_a_key_in_another_spelling(self):
        self.configure_topic("dedup_key=einvoice")
        self.publish(invoice("RE-4711"), invoice("RE-4712"))
        self.assertEqual(self.nsquorum(f"find {self.topic} 're 4711' --json", code=1).stdout, "")
        advice = self.nsquorum(f"find {self.topic} 're 4711'", code=1).stderr
        self.assertIn("the spelling must be exact", advice)
        self.assertIn("RE-4711", advice)
        self.assertNotIn("RE-4712", advice)

    def test_find_puts_a_number_before_the_year_and_the_type(self):
        self.configure_topic("dedup_key=einvoice")
        # Newer hits come first otherwise, and every invoice has this year and this type.
        self.publish(invoice("2026"), invoice("380"), invoice("A"), invoice("B"))
        self.assertEqual(self.found_ids("2026")[0], self.whole_id(1))
        self.assertEqual(self.found_ids("380")[0], self.whole_id(2))

    def test_the_console_shows_that_a_dedup_window_keeps_messages(self):
        self.configure_topic("dedup_key=body&dedup_window=72h&keep=1h")
        detail = json.loads(self.get(f"/api/v1/topic?topic={self.topic}"))
        self.assertEqual((detail["kept_seconds"], detail["dedup_window_seconds"]), (3 * DAY_S, 3 * DAY_S))
        self.assertIn("for 3 days after publication", self.get(f"/console/topic?topic={self.topic}"))

    def test_untrue_encodings_and_weak_sellers_are_counted(self):
        self.configure_topic("dedup_key=einvoice")
        self.publish(invoice("A"), invoice("发票", encoding="GBK"))
        self.publish(invoice("B", SELLER_WITHOUT_SCHEME), invoice("C", SELLER_WITHOUT_SCHEME))
        (stats,) = json.loads(self.get(f"/stats?format=json&topic={self.topic}"))["topics"]
        self.assertEqual((stats["mislabelled_count"], stats["weak_seller_count"]), (1, 2))
        self.assertEqual(stats["doubtful_key_count"], 0)
        expected = {
            f'nsquorum_topic_mislabelled_bodies_total{{topic="{self.topic}"}} 1',
            f'nsquorum_topic_weak_seller_keys_total{{topic="{self.topic}"}} 2',
        }
        until(lambda: expected <= set(self.get("/metrics").splitlines()), f"the metrics have {expected}")

    def test_a_seek_counts_the_withdrawn_messages_that_it_skips(self):
        self.configure_topic("keep=1h")
        self.configure_channel()
        self.publish(b"cancelled", b"due")
        self.post(f"/channel/finish?{self.channel}&id={self.whole_id(1)}")
        seek = f"/channel/seek?{self.channel}&to=begin"
        self.assertEqual(json.loads(self.post(seek))["skipped"], 1)
        said = self.nsquorum(f"channel seek {self.topic} billing --to begin --yes").stdout
        self.assertIn("It skips 1 withdrawn message", said)
        self.assertEqual(json.loads(self.post(f"{seek}&with_withdrawn=true"))["skipped"], 0)

    def test_only_force_releases_the_key_of_a_finished_message(self):
        self.configure_topic("dedup_key=json:/number")
        self.configure_channel()
        corrected = b'{"number":17,"amount":250}'
        release = f"key release {self.topic} --id {self.whole_id(1)} --yes"
        self.publish(b'{"number":17,"amount":100}')
        self.assertIn("billing", self.nsquorum(f"{release} --force", code=1).stderr)

        self.settle(self.receive(), "finish")
        self.assertIn("force", self.nsquorum(release, code=1).stderr)
        self.publish(corrected, status=422)
        self.nsquorum(f"{release} --force")
        self.publish(corrected)
        self.assertEqual(base64.b64decode(self.receive()["body"]), corrected)
