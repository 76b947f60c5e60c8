"""Waits in the caller's thread. Its coroutines block and never suspend, so they need no event loop."""

import contextlib
import os
import socket
import ssl
import threading
import time
from collections.abc import Coroutine

from ._http import Response, Send, T
from ._settings import Node
from ._transport import RESET_ON_CLOSE, Connection, Transport, Wakers, is_readable, registered, time_left

READ_BYTES = 64 << 10
WRITE_BYTES = 256 << 10
# A timeout of 0 would make the socket non-blocking. This one still reads what has arrived.
LAST_LOOK_S = 0.001


def run_blocking(work: Coroutine[object, None, T]) -> T:
    try:
        work.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("a blocking call has waited for an event loop")


class BlockingConnection(Connection):
    def __init__(self, address: str, tcp: socket.socket) -> None:
        super().__init__(address)
        self._process = os.getpid()
        self._socket = tcp

    async def prepare(self, node: Node, limit_s: float) -> None:
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket.setsockopt(*RESET_ON_CLOSE)
        if node.tls:
            self._socket.settimeout(limit_s)
            self._socket = node.tls.context().wrap_socket(self._socket, server_hostname=node.host)

    def is_open(self) -> bool:
        # After a fork, two processes would read each other's answers.
        return self._process == os.getpid() and not is_readable(self._socket.fileno())

    async def exchange(self, send: Send) -> Response:
        unsent = memoryview(send.data)
        # A node that refuses an oversized body answers and closes without reading it.
        with contextlib.suppress(ConnectionError, ssl.SSLEOFError):
            while unsent:
                self._socket.settimeout(min(send.silence_s, time_left(send.deadline)))
                # TLS returns only when it has sent all that it was given.
                unsent = unsent[self._socket.send(unsent[:WRITE_BYTES]) :]
        while True:
            self._socket.settimeout(min(send.silence_s, max(send.deadline - time.monotonic(), LAST_LOOK_S)))
            if response := self._responses.feed(self._socket.recv(READ_BYTES)):
                return response

    def close(self) -> None:
        self._socket.close()


class BlockingTransport(Transport):
    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def _caller(self) -> object:
        return threading.get_ident()

    async def _sleep_until_woken(self, wakers: Wakers, limit_s: float) -> None:
        # Releasing a lock never blocks, whereas `Event.set` can wait for an interrupted thread.
        asleep = threading.Lock()
        asleep.acquire()
        with registered(wakers, asleep.release):
            asleep.acquire(timeout=limit_s)

    async def _resolve(self, node: Node, limit_s: float) -> list[str]:
        """Only the system's resolver bounds the time."""
        return node.addresses.look_up()

    async def _connect_tcp(self, address: str, port: int, limit_s: float) -> BlockingConnection:
        return BlockingConnection(address, socket.create_connection((address, port), limit_s))
