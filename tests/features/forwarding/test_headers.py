"""Headers on the long ways of a body: forwarding, resending, backups, exports and encrypted files."""

import json
import secrets
import unittest

from fixture import KEEP, Site, invoice, until_equal

ODD = "ü\x1b[2J\n<b>&"


class Headers(unittest.TestCase):
    def setUp(self):
        self.site = self.enterContext(Site())

    def headers_at(self, node):
        return [message.get("headers") for message in node.messages("invoices")]

    def test_they_are_forwarded_and_outlast_a_restore(self):
        cluster = self.site.cluster()
        cluster.create("invoices", "dedup_key=json:/number")
        host = self.site.host(f"http://{cluster.http}", KEEP)
        host.ask("pub", "invoices", invoice(1))
        host.ask("pub", "invoices", invoice(2), f"--header=Note={ODD}")
        host.ask("pub", "invoices", invoice(2), "--header=note=retry")
        host.ask("pub", "invoices", invoice(3))
        host.until_forwarded("invoices")
        cluster.ask("backup", f"--to={self.site.folder / 'vault'}")
        host.ask("pub", "invoices", invoice(4), "--header=late=")
        host.until_forwarded("invoices")
        cluster.restore(self.site.folder / "vault")
        until_equal(lambda: self.headers_at(cluster), [None, {"note": ODD}, None, {"late": ""}])

    def test_they_stay_text_and_are_encrypted(self):
        trace = secrets.token_hex(16)
        node = self.site.cluster(f"--encryption-key-file={self.site.write('key', secrets.token_hex(32))}")
        node.create("invoices")
        node.ask("pub", "invoices", "body", f"--header=note={ODD}", f"--header=trace={trace}")
        for command in (["peek", "invoices"], ["find", "invoices", trace]):
            shown = node.ask(*command).stdout
            self.assertIn("<b>&", shown)
            self.assertNotIn("\x1b", shown)
        node.ask("export", "invoices", f"--to={self.site.folder / 'export'}")
        [file] = (self.site.folder / "export").rglob("*.jsonl")
        self.assertEqual(json.loads(file.read_bytes().splitlines()[1])["headers"], {"note": ODD, "trace": trace})
        node.kill()
        files = [file for file in node.data.rglob("*") if file.is_file()]
        self.assertFalse([file for file in files if trace.encode() in file.read_bytes()])
