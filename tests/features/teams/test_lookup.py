"""The HTTPS port answers the lookup routes, so that a consumer's token need not travel in clear."""

from fixture import ACCOUNTS, CERTIFICATE, NodesTest

TOPICS = "[topics.invoices.channels.billing]\n[topics.orders.channels.work]\n"


class Lookup(NodesTest):
    def start_with_topics(self, flags):
        self.write_certificate()
        self.account("billing", "--consume invoices/billing")
        self.start_alone(f"{ACCOUNTS} {CERTIFICATE} {flags}")
        self.apply(TOPICS)

    def secure(self, line, who=None):
        return self.request(line, who, kind="https")

    def assert_finds_the_node(self, who):
        found = self.secure("GET /lookup?topic=invoices", who).json()
        self.assertEqual(found["channels"], ["billing"])
        self.assertEqual([producer["tcp_port"] for producer in found["producers"]], [self.port(0)])

    def test_the_https_port_answers_like_the_lookup_port_but_deletes_like_the_node(self):
        self.start_with_topics(f"--lookup-http-address {self.address(0, 'lookup-http')}")
        self.assert_finds_the_node(None)
        lists = ("GET /topics", "GET /channels?topic=orders", "GET /nodes")
        for line, who in [("GET /lookup?topic=invoices", None), *((line, "ops") for line in lists)]:
            self.assertEqual(self.secure(line, who).json(), self.request(line, who, kind="lookup-http").json(), line)
        for line in lists:
            statuses = [self.request(line, kind=kind).status for kind in ("https", "lookup-http")]
            self.assertEqual(statuses, [401, 401], line)
        self.assertEqual(self.request("GET /lookup?topic=invoices").status, 404)

        self.ask("pub orders ORD-1")
        self.assertEqual(self.request("POST /topic/delete?topic=orders", "ops", kind="lookup-http").status, 200)
        self.assertEqual(len(self.rows("peek orders work")), 1)
        self.assertIn("MISSING_RIGHT", self.secure("POST /topic/delete?topic=orders", "billing").text)
        self.assertEqual(self.secure("POST /topic/delete?topic=orders", "ops").status, 200)
        self.assertIn("TOPIC_NOT_FOUND", self.request("GET /messages?topic=orders", "ops").text)

    def test_without_a_lookup_port_only_an_account_that_sees_a_topic_can_look_it_up(self):
        self.start_with_topics("")
        self.assert_finds_the_node("billing")
        for line in ("GET /lookup?topic=orders", "GET /channels?topic=orders", "GET /topics", "GET /nodes"):
            statuses = [self.secure(line, who).status for who in (None, "billing", "ops")]
            self.assertEqual(statuses, [401, 401, 200], line)
