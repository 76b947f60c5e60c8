"""`nsquorum apply` and `nsquorum topic export`."""

import concurrent.futures
import re

from harness import nsq_tcp

from fixture import ACCOUNTS, NODES, NodesTest
from load import Load, body

TOPICS = """\
[topics.invoices]
dedup_key = "json:/dedup"

[topics.invoices.channels.billing]
max_attempts = 8

[topics."orders.eu"]
protect = "on"

[topics."orders.eu".channels.archive]
"""
EXPORTED = TOPICS.replace("8", '"8"')


class Apply(NodesTest):
    def export(self):
        return self.ask("topic export").stdout

    def last_indexes(self):
        (status,) = self.rows("status")
        return [group["last_index"] for group in (status["metadata"], *status["topics"])]

    def test_check_shows_drift_and_a_repetition_writes_no_entry(self):
        self.start_alone("")
        self.assertIn("+ invoices/billing max_attempts=8", self.apply(TOPICS, "--check", code=1).stdout)
        self.assertEqual(self.export().strip(), "")
        self.apply(TOPICS)
        self.assertEqual(self.export(), EXPORTED)
        before = self.last_indexes()
        self.apply(TOPICS)
        self.apply(EXPORTED, "--check")
        self.assertEqual(self.last_indexes(), before)
        self.ask("channel set invoices billing max_attempts=3")
        self.assertIn("max_attempts=8 (now 3)", self.apply(TOPICS, "--check", code=1).stdout)
        self.apply(TOPICS)
        self.assertEqual(self.export(), EXPORTED)

    def test_mistakes_are_named_by_line_and_nothing_is_changed_unprotected_or_lost(self):
        self.start_alone("")
        self.apply(TOPICS)
        self.ask(f"pub invoices '{body('kept')}'")
        for wrong, lines in (
            ('[topics.a]\nkeep = "soon"\ncolour = 1\n[topics."b c"]\n[topics.d.channels.e]\nkeep = "1h"', "3457"),
            ('[topics.a]\nkeep = 1h\nmax_attempts = "many"', "34"),
            ('[topics."orders.eu"]\nprotect = false\n[topics.invoices]\ndedup_key = ""', "24"),
        ):
            with self.subTest(wrong):
                said = self.apply(f"[topics.correct]\n{wrong}", code=2).stderr
                self.assertEqual(re.findall(r"topics\.toml:(\d+):", said), list(lines), said)
        self.assertIn("invoices/billing", self.apply("[topics.invoices]").stderr)
        self.assertEqual(self.export(), EXPORTED)
        self.assertTrue(self.rows(f"pub invoices '{body('kept')}'")[0]["duplicate"])

    def test_a_protected_topic_gets_a_new_channel_and_more_attempts_but_not_fewer(self):
        self.start_alone("")
        self.apply(TOPICS)
        added = f'{TOPICS}\n[topics."orders.eu".channels.mailing]\nmax_attempts = 5\n'
        self.apply(added)
        self.apply(added, "--check")
        refusal = self.apply(added.replace("= 5", "= 4"), code=2).stderr
        self.assertRegex(refusal, r"topics\.toml:7: .*protected.*max_attempts of mailing")
        self.apply(added, "--check")
        raised = added.replace("= 5", '= 6\nrate = "10/s"')
        self.apply(raised)
        self.apply(raised, "--check")

    def test_one_of_the_two_settings_of_order_gets_advice(self):
        self.start_alone("")
        keyed = '[topics.a]\norder_key = "json:/customer"\n'
        channel = "[topics.a.channels.b]\n"
        ordered = f'{channel}order = "on"\n'
        self.assertIn("one message at a time", self.apply(ordered, "--dry-run").stderr)
        self.assertIn("a: order_key orders nothing", self.apply(keyed + channel, "--check", code=1).stderr)
        self.assertNotIn("order=on", self.apply(keyed + ordered).stderr)
        self.assertIn("order_key orders nothing", self.ask("channel set a b order=off").stderr)
        self.assertIn("order_key orders nothing", self.ask("topic set a order=on").stderr)
        self.assertNotIn("order=on", self.ask("channel set a b order=on").stderr)
        self.assertIn("one message at a time", self.ask("topic set a order_key=").stderr)

    def test_files_work_as_windows_saves_them(self):
        for encoding in ("utf-8-sig", "utf-16"):
            form = {"encoding": encoding, "newline": "\r\n"}
            self.write_tokens(**form)
            self.write("ops.token", self.tokens["ops"] + "\n", **form)
            self.write("topics.toml", TOPICS, **form)
            self.start_alone(ACCOUNTS, data=encoding)
            self.ask("apply topics.toml")
            self.assertEqual(self.export(), EXPORTED)
            self.stop(0)

    def test_producers_that_start_first_store_no_message_without_its_key(self):
        self.account("shop", "--publish invoices --consume invoices/billing")
        self.start_cluster(ACCOUNTS)
        with Load(self, self.tokens["shop"]) as load:
            self.until_equal(lambda: any(re.search(b"PUB.*create", why) for why in set(load.refusals)), True)
            self.apply(TOPICS)
        for first in (body(f"{node}-0") for node in NODES):
            self.assertTrue(self.rows(f"pub invoices '{first}'")[0]["duplicate"], first)

    def test_a_producer_that_may_not_create_its_topic_waits_for_the_rest_of_a_script(self):
        self.account("shop", "--publish invoices --publish orders")
        self.start_alone("--admin-tokens-file tokens --require-accounts")
        client = self.connect("shop")

        def over_tcp():
            client.command(b"PUB orders", b"first")
            return client.frame()[0] == nsq_tcp.RESPONSE

        def over_http():
            return self.request("POST /pub?topic=invoices", "shop", "first").status == 200

        for topic, publish in (("orders", over_tcp), ("invoices", over_http)):
            with self.subTest(topic), concurrent.futures.ThreadPoolExecutor(1) as producer:
                self.assertEqual(self.request(f"POST /topic/create?topic={topic}", "ops").status, 200)
                create_channel = f"POST /channel/create?topic={topic}&channel="
                self.assertEqual(self.request(create_channel + "archive", "ops").status, 200)
                published = producer.submit(publish)
                # Without the hold, the publish is stored within this time.
                concurrent.futures.wait([published], timeout=0.2)
                self.assertEqual(self.request(create_channel + "billing", "ops").status, 200)
                self.assertTrue(published.result())
                self.assertEqual(len(self.rows(f"peek {topic} billing")), 1)

    def test_each_audit_record_has_its_own_command(self):
        self.start_alone(ACCOUNTS)
        self.apply(TOPICS)
        commands = {
            "nsquorum topic set invoices dedup_key=json:/dedup",
            "nsquorum channel set invoices billing max_attempts=8",
        }
        self.assertEqual(set(self.audit("invoices --changes")), commands)
        self.assertEqual(self.audit("orders.eu archive"), ["nsquorum channel create orders.eu archive"])
