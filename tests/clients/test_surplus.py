"""What a faulty proxy sends beyond its answer is not the answer to any publish."""

import asyncio
import json
import socket
import ssl
import threading
import unittest
from collections.abc import Callable

import nsquorum
from harness.processes import PATIENCE_S

from cluster import without_nodes
from drivers import Driver, expect, play
from proxy import Proxy, Request, node_error, writing

REFUSAL = node_error(400, "BAD_MESSAGE")
# Java reads this much at once, so the rest of a larger TLS record stays in the buffer of TLS.
READ_BYTES = 8 << 10


def ok(message_id: str, length: int = 0) -> bytes:
    body = json.dumps({"once": True, "id": message_id})
    start = f"HTTP/1.1 200 OK\r\nX-NSQ-Content-Type: nsq\r\nContent-Length: {len(body)}\r\nX-Padding: x"
    end = f"\r\n\r\n{body}"
    return (start.ljust(length - len(end), "x") + end).encode()


SURPLUS = ok("surplus")


class KeptAlive(Request):
    protocol_version = "HTTP/1.1"


class Secure(KeptAlive):
    def setup(self) -> None:
        folder = self.server.cluster.folder
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(folder / "node.pem", folder / "node.key")
        self.request = tls.wrap_socket(self.request, server_side=True)
        super().setup()

    def finish(self) -> None:
        super().finish()
        self.request.close()


class LateSurplus:
    """A step that sends its surplus once the client has the answer."""

    def __init__(self) -> None:
        self.released = threading.Event()
        self.sent = threading.Event()

    def __call__(self, request: Request) -> None:
        request.connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        request.wfile.write(ok("own"))
        self.released.wait(PATIENCE_S)
        request.wfile.write(SURPLUS)
        self.sent.set()

    def send(self) -> None:
        self.released.set()
        assert self.sent.wait(PATIENCE_S)


def settings(step: Callable[[Request], None], is_secure: bool) -> dict[str, object]:
    """The proxy refuses every publish after the first."""
    cluster = without_nodes()
    proxy = Proxy(cluster, "/publish", [step], REFUSAL, handler=Secure if is_secure else KeptAlive)
    url = proxy.url.replace("http:", "https:") if is_secure else proxy.url
    return {"servers": [url], "ca_file": cluster.ca_file}


class Surplus(unittest.TestCase):
    def test_a_surplus_that_comes_with_the_answer(self) -> None:
        def scene(driver: Driver) -> None:
            for is_secure in (False, True):
                for data in (ok("own") + SURPLUS, ok("own") + SURPLUS[:-2], ok("own", READ_BYTES) + SURPLUS):
                    shop = driver.client(**settings(writing(data), is_secure))
                    expect(shop.publish("invoices", "first"), outcome="ok", id="own")
                    expect(shop.publish("invoices", "second"), outcome="refused")

        play(self, scene)

    def test_a_surplus_on_an_idle_connection(self) -> None:
        def scene(driver: Driver) -> None:
            for is_secure in (False, True):
                surplus = LateSurplus()
                shop = driver.client(**settings(surplus, is_secure))
                expect(shop.publish("invoices", "first"), outcome="ok", id="own")
                surplus.send()
                expect(shop.publish("invoices", "second"), outcome="refused")

        play(self, scene)

    def test_a_surplus_that_the_event_loop_has_not_read_yet(self) -> None:
        async def publish_twice(is_secure: bool) -> None:
            surplus = LateSurplus()
            async with nsquorum.AsyncClient(**settings(surplus, is_secure)) as shop:
                await shop.publish("invoices", "first")
                surplus.send()
                with self.assertRaises(nsquorum.Refused):
                    await shop.publish("invoices", "second")

        for is_secure in (False, True):
            asyncio.run(publish_twice(is_secure))
