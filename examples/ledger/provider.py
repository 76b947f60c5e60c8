"""A stand-in for a payment provider, and its client library, which has a fatal bug."""

import contextlib
import json
import os
import urllib.request
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

POISONOUS_CURRENCY = "XXX"
CRASH_EXIT_CODE = 70


def charge(url: str, worker: str, invoice: dict[str, Any]) -> None:
    if invoice["currency"] == POISONOUS_CURRENCY:
        os._exit(CRASH_EXIT_CODE)  # like a crash in native code, which no handler catches
    request = urllib.request.Request(url, json.dumps(invoice).encode(), {"User-Agent": worker})
    urllib.request.urlopen(request, timeout=15).close()


class Provider(HTTPServer):
    """Charges each invoice number once, however often it is asked."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/charges"
        self.is_down = False
        self.cents: dict[str, int] = {}
        self.served_workers: set[str] = set()


class Handler(BaseHTTPRequestHandler):
    server: Provider

    def do_POST(self) -> None:
        invoice = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.server.is_down:
            self.send_response_only(503, "the provider is down")
        else:
            self.server.cents.setdefault(invoice["number"], invoice["cents"])
            self.server.served_workers.add(self.headers["User-Agent"])
            self.send_response_only(204)
        with contextlib.suppress(ConnectionError):
            self.end_headers()
