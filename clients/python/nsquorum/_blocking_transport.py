"""Carries steps out in the caller's thread."""

import contextlib
import os
import socket
import ssl
import time

from ._http import NoResponse, Response, ResponseReader, Send, Sleep, Steps, T
from ._pool import RESET_ON_CLOSE, Pool, is_readable
from ._settings import Node

READ_BYTES = 64 << 10
WRITE_BYTES = 256 << 10
# A timeout of 0 would make the socket non-blocking. This one still reads what has arrived.
LAST_LOOK_S = 0.001


def time_left(deadline: float) -> float:
    left = deadline - time.monotonic()
    if left <= 0:
        raise TimeoutError("timed out")
    return left


def connect(send: Send) -> "Connection":
    """The addresses of a name share the time, whereas `create_connection` would give all of it to each."""
    node = send.node
    deadline = send.connect_deadline()
    found = socket.getaddrinfo(node.host, node.port, type=socket.SOCK_STREAM)
    addresses = node.addresses.in_order([str(address[0]) for *_, address in found])
    for address in addresses[:-1]:
        try:
            tcp = connect_tcp(send, address, time_left(deadline) / len(addresses))
            break
        except OSError:
            node.addresses.note_failure(address)
    else:
        address = addresses[-1]
        tcp = connect_tcp(send, address, time_left(deadline))
    return Connection(node, address, tcp, deadline)


def connect_tcp(send: Send, address: str, limit_s: float) -> socket.socket:
    send.address = address
    return socket.create_connection((address, send.node.port), limit_s)


class Connection:
    def __init__(self, node: Node, address: str, tcp: socket.socket, deadline: float) -> None:
        self.address = address
        self.idle_since = 0.0
        self._process = os.getpid()
        self._responses = ResponseReader()
        self._socket = tcp
        try:
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._socket.setsockopt(*RESET_ON_CLOSE)
            if node.tls:
                self._socket.settimeout(time_left(deadline))
                self._socket = node.tls.context().wrap_socket(self._socket, server_hostname=node.host)
        except BaseException:
            self.close()
            raise

    def is_open(self) -> bool:
        # After a fork, two processes would read each other's answers.
        return self._process == os.getpid() and not is_readable(self._socket.fileno())

    def exchange(self, send: Send) -> Response:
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


class BlockingTransport:
    def __init__(self) -> None:
        self._pool: Pool[Connection] = Pool()

    def run(self, steps: Steps[T]) -> T:
        try:
            step = next(steps)
            while True:
                if isinstance(step, Sleep):
                    time.sleep(step.seconds)
                    step = next(steps)
                else:
                    step = steps.send(self._send(step))
        except StopIteration as end:
            result: T = end.value
            return result
        finally:
            steps.close()

    def _send(self, send: Send) -> Response | NoResponse:
        try:
            connection = self._pool.take(send.node) or connect(send)
        except OSError as error:
            return NoResponse(error, was_sent=False)
        send.address = connection.address
        response = None
        try:
            response = connection.exchange(send)
            return response
        except OSError as error:
            return NoResponse(error, was_sent=True)
        finally:
            if response and response.keeps_connection:
                self._pool.put(send.node, connection)
            else:
                connection.close()

    def close(self) -> None:
        self._pool.close()
