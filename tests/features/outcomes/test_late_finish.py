"""A worker finishes a message after its lease, while another worker holds it."""

import json

from harness.http_client import call

from one_node import OneNode


class LateFinish(OneNode):
    def post(self, route, query="", body=""):
        status, answer = call(self.node.http, "POST", f"{route}?topic=invoices&channel=billing{query}", body)
        self.assertEqual(status, 200, answer)
        return json.loads(answer)

    def receive(self, lease):
        [message] = self.post("/receive", f"&wait=20s&lease={lease}")["messages"]
        return message

    def settle(self, message, action):
        items = [{"receipt": message["receipt"], "action": action}]
        self.assertEqual(self.post("/settle", body=json.dumps({"items": items})), {"results": ["done"]})

    def shown(self, message):
        [place] = json.loads(self.ask("find invoices --json --id", message["id"]).stdout)["channels"]
        return {name: place[name] for name in ("state", "outcome", "history_complete")}

    def test_it_is_consumed_before_and_after_the_second_lease_ends(self):
        self.ask("topic set invoices keep=1h order_key=json:/customer")
        self.ask("channel set invoices/billing order=on http_receive=on")
        self.ask("pub invoices", json.dumps({"customer": "acme"}))
        first = self.receive("1s")
        second = self.receive("10m")

        self.settle(first, "finish")
        self.assertEqual(self.shown(first), {"state": "in_flight", "outcome": "consumed", "history_complete": True})

        self.settle(second, "retry")
        self.assertEqual(self.shown(first), {"state": "finished", "outcome": "consumed", "history_complete": True})
