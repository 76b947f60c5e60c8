"""A proxy names the account in a header. tests/features/console tries that with nginx and a browser."""

from fixture import NodesTest

PROXY, ELSEWHERE = "127.0.0.2", "127.0.0.1"
FLAGS = f"--admin-tokens-file tokens --audit-topic audit --sign-on-proxies {PROXY} --admin-hosts queue.example"
HOST = ("Host", "queue.example")
CREATE = "POST /topic/create?topic=invoices"


def user(name):
    return ("X-Forwarded-User", name)


class SignOn(NodesTest):
    def name(self, *headers, who=None, source=PROXY):
        """The account as which the node takes a request with these headers."""
        return self.request("GET /api/v1/me", who, headers=headers, source=source).json()["name"]

    def create(self, *headers, source=PROXY):
        return self.request(CREATE, headers=headers, source=source)

    def test_the_header_selects_an_account_only_from_the_proxy_and_only_if_nothing_is_in_doubt(self):
        self.account("support", "--role reader")
        self.account("support", "--role reader", label="next-support")
        self.account("twin", "--role reader")
        self.account("twin", "--role operator", label="other-twin")
        self.start_alone(f"{FLAGS} --admin-networks 127.0.0.0/8")

        self.assertEqual(self.name(HOST, user("ops")), "ops")
        self.assertEqual(self.name(HOST, user("support")), "support", "two tokens with equal rights are one account")
        self.assertEqual(self.name(HOST, user("ops"), who="support"), "support", "a token outranks the header")
        self.assertIsNone(self.name(HOST, user("ops"), source=ELSEWHERE))
        for why, headers in {
            "no name": [HOST],
            "an unknown name": [HOST, user("nobody")],
            "a repeated name": [HOST, user("ops"), user("ops")],
            "an ambiguous name": [HOST, user("twin")],
            "a foreign host": [("Host", "other.example"), user("ops")],
            "an address as the host": [user("ops")],
        }.items():
            with self.subTest(why):
                self.assertIsNone(self.name(*headers))
                self.assertEqual(self.create(*headers).status, 401)
        self.assertIn("nobody (claimed)", [row["identity"] for row in self.rows("audit invoices")])
        self.assertIn("FOREIGN_PAGE", self.create(HOST, user("ops"), ("Origin", "https://other.example")).text)
        self.assertIn("ROLE_TOO_LOW", self.create(HOST, user("support")).text)
        self.assertNotIn("invoices", self.ask("topic list").stdout)

        self.assertEqual(self.create(HOST, user("ops"), ("Origin", "https://queue.example")).status, 200)
        self.until_equal(lambda: [row["status"] for row in self.rows("audit invoices --who ops --changes")][:1], [200])
        # Both addresses are in --admin-networks, and only the proxy's was refused without a name.
        self.assertEqual(self.create(HOST, source=ELSEWHERE).status, 200)

    def test_a_visitor_gets_no_right_from_another_address_of_the_proxy(self):
        self.account("clerk", "--role viewer")
        self.start_alone(FLAGS)
        self.assertEqual(self.create(HOST, user("clerk"), source=ELSEWHERE).status, 401)
        self.assertEqual(self.create(HOST, source=ELSEWHERE).status, 200)

    def test_a_node_without_the_sign_on_fails_the_strict_status_only_if_it_trusts_the_proxy(self):
        # Any X-Forwarded header would show the proxy to every node.
        sign_on = f"--sign-on-proxies {PROXY} --sign-on-header Remote-User"
        self.start_cluster("--admin-tokens-file tokens", (sign_on, sign_on, "--node-name third"))

        def status():
            done = self.ask("status --strict", code=None)
            return done.returncode, "trusts their proxy" in done.stdout, "differs in --sign-on-proxies" in done.stdout

        self.until_equal(status, (3, True, True))
        self.stop(2)
        self.start_member(2, "--admin-tokens-file tokens --node-name third --admin-networks none")
        self.until_equal(status, (0, False, True))

    def test_another_header_replaces_the_usual_one(self):
        self.start_alone(f"{FLAGS} --require-accounts --sign-on-header X-Auth-Request-User")
        self.assertEqual(self.name(HOST, ("x-auth-request-user", "ops")), "ops")
        self.assertEqual(self.create(HOST, user("ops")).status, 401)
        self.assertEqual(self.create(HOST, ("X-Auth-Request-User", "ops")).status, 200)
