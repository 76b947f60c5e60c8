"""A client that openapi-python-client makes of the description which a node serves."""

import base64
import importlib
import io
import subprocess
import sys

from fixture import NodesTest


class GeneratedClient(NodesTest):
    def generate(self):
        self.write("openapi.json", self.request("GET /api/v1/openapi.json", "ops").text)
        self.write("generator.yaml", "post_hooks: []\n")
        flags = "--path openapi.json --config generator.yaml --meta none --output-path generated"
        command = [sys.executable, "-m", "openapi_python_client", "generate", *flags.split()]
        subprocess.run(command, check=True, cwd=self.folder)
        sys.path.insert(0, str(self.folder))
        self.addCleanup(sys.path.remove, str(self.folder))
        return importlib.import_module("generated")

    def test_it_publishes_receives_and_settles(self):
        self.start_alone("--admin-tokens-file tokens --require-accounts")
        self.ask("topic set invoices dedup_key=given")
        self.ask("channel set invoices billing http_receive=on")
        generated = self.generate()
        client = generated.AuthenticatedClient(f"http://{self.address(0)}", self.tokens["ops"])
        models, types = (importlib.import_module(f"generated.{name}") for name in ("models", "types"))

        def call(operation, **arguments):
            function = importlib.import_module(f"generated.api.default.{operation}").sync_detailed
            return function(client=client, topic="invoices", **arguments)

        body = "Rechnung für Müller".encode("latin-1")
        for is_duplicate in ("false", "true"):
            answer = call("publish", body=types.File(io.BytesIO(body)), dedup_key="RE-1")
            self.assertEqual((answer.parsed, answer.headers["x-nsq-duplicate"]), ("OK", is_duplicate))
        self.assertEqual(call("publish", body=types.File(io.BytesIO(body))).parsed.message, "KEY_MISSING")

        [message] = call("receive", channel="billing", wait="10s").parsed.messages
        self.assertEqual(base64.b64decode(message.body), body)
        finish = models.SettleItem(receipt=message.receipt, action=models.SettleAction.FINISH)
        self.assertEqual(call("settle", channel="billing", body=models.Settle([finish])).parsed.results, ["done"])
        self.assertEqual(call("channel", channel="billing").status_code, 200)
        self.assertEqual(self.rows("peek invoices billing"), [])
