"""How a request reaches a node.

The rules of the library are coroutines, which wait only through a transport. A transport never repeats a request and
follows no redirect, so the rules know of every attempt that may have stored a message.
"""

import asyncio
import contextlib
import os
import select
import socket
import struct
import time
from abc import ABC, abstractmethod
from collections import defaultdict, deque
from collections.abc import Callable, Iterator

from ._failures import Failure, of_silence
from ._http import Response, ResponseReader, Send
from ._settings import Node

CONNECTIONS_MAX = 256
# A stall lets calls pile up, and a handshake for each of them would prolong it.
CONNECTING_MAX = 4
# How often a waiting call looks for a connection unasked. Its wake-up can go to an interrupted or cancelled call.
RECHECK_S = 0.1
# Firewalls forget idle connections without telling either end.
IDLE_MAX_S = 30
# After a plain close, the system goes on sending an abandoned request, which may arrive when its id is forgotten.
RESET_ON_CLOSE = (socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
# Before Python 3.11, asyncio has a timeout of its own.
NETWORK_ERRORS = (OSError, asyncio.TimeoutError)

Wakers = deque[Callable[[], None]]


def time_left(deadline: float) -> float:
    left = deadline - time.monotonic()
    if left <= 0:
        raise TimeoutError("timed out")
    return left


@contextlib.contextmanager
def registered(wakers: Wakers, wake: Callable[[], None]) -> Iterator[None]:
    wakers.append(wake)
    try:
        yield
    finally:
        with contextlib.suppress(ValueError):
            wakers.remove(wake)


def is_readable(descriptor: int) -> bool:
    """An idle connection that is readable has been closed, or holds bytes that answer no request."""
    # Windows has no `poll`, and elsewhere `select` fails for high descriptors.
    if not hasattr(select, "poll"):
        return any(select.select([descriptor], [], [], 0))
    events = select.poll()
    events.register(descriptor, select.POLLIN)
    return bool(events.poll(0))


class Connection(ABC):
    def __init__(self, address: str) -> None:
        self.address = address
        self.idle_since = 0.0
        self._responses = ResponseReader()

    @abstractmethod
    async def prepare(self, node: Node, limit_s: float) -> None: ...

    @abstractmethod
    def is_open(self) -> bool: ...

    @abstractmethod
    async def exchange(self, send: Send) -> Response: ...

    @abstractmethod
    def close(self) -> None: ...


class Transport(ABC):
    def __init__(self) -> None:
        # Safe for threads, because a deque's `append` and `pop` are atomic.
        self._idle: defaultdict[Node, deque[Connection]] = defaultdict(deque)
        # The callers that are opening a connection, by process, because a forked child lacks its parent's threads.
        self._connecting: defaultdict[tuple[int, Node], set[object]] = defaultdict(set)
        # Each function wakes one call that waits for a connection.
        self._wakers: defaultdict[Node, Wakers] = defaultdict(deque)

    @abstractmethod
    async def sleep(self, seconds: float) -> None: ...

    @abstractmethod
    def _caller(self) -> object:
        """Identifies the running thread or task."""

    @abstractmethod
    async def _sleep_until_woken(self, wakers: Wakers, limit_s: float) -> None:
        """Keeps a function in `wakers` that ends the sleep."""

    @abstractmethod
    async def _resolve(self, node: Node, limit_s: float) -> list[str]: ...

    @abstractmethod
    async def _connect_tcp(self, address: str, port: int, limit_s: float) -> Connection: ...

    async def send(self, send: Send) -> Response | Failure:
        try:
            connection = await self._take_or_connect(send)
        except NETWORK_ERRORS as error:
            return of_silence(error, was_sent=False)
        send.address = connection.address
        response = None
        try:
            response = await connection.exchange(send)
            return response
        except OSError as error:
            return of_silence(error, was_sent=True)
        finally:
            if response and response.keeps_connection and len(self._idle[send.node]) < CONNECTIONS_MAX:
                connection.idle_since = time.monotonic()
                self._idle[send.node].append(connection)
                self._wake_one(send.node)
            else:
                connection.close()

    async def _take_or_connect(self, send: Send) -> Connection:
        """Takes no lock. A publish in a signal handler shares the slot of the thread that it has interrupted."""
        deadline = min(send.deadline, time.monotonic() + send.silence_s)
        while not (connection := self._take_idle(send.node)):
            connecting = self._connecting[os.getpid(), send.node]
            caller = self._caller()
            try:
                connecting.add(caller)
                if len(connecting) <= CONNECTING_MAX:
                    return await self._connect(send, deadline)
            finally:
                connecting.discard(caller)
                if len(connecting) < CONNECTING_MAX:
                    self._wake_one(send.node)
            await self._sleep_until_woken(self._wakers[send.node], min(RECHECK_S, time_left(deadline)))
        return connection

    def _wake_one(self, node: Node) -> None:
        with contextlib.suppress(IndexError):
            self._wakers[node].popleft()()

    def _take_idle(self, node: Node) -> Connection | None:
        while True:
            try:
                connection = self._idle[node].pop()
            except IndexError:
                return None
            # An address that has failed one connection would fail the others, one after the other.
            trusted_since = max(time.monotonic() - IDLE_MAX_S, node.addresses.failed_at(connection.address))
            if connection.idle_since > trusted_since and connection.is_open():
                return connection
            connection.close()

    async def _connect(self, send: Send, deadline: float) -> Connection:
        """The addresses of a name share the time, whereas `create_connection` would give all of it to each."""
        node = send.node
        addresses = await self._resolve(node, time_left(deadline))
        for address in addresses[:-1]:
            send.address = address
            try:
                connection = await self._connect_tcp(address, node.port, time_left(deadline) / len(addresses))
                break
            except NETWORK_ERRORS:
                node.addresses.note_failure(address)
        else:
            send.address = addresses[-1]
            connection = await self._connect_tcp(send.address, node.port, time_left(deadline))
        try:
            await connection.prepare(node, time_left(deadline))
        except BaseException:
            connection.close()
            raise
        return connection

    def close(self) -> None:
        for node in list(self._idle):
            while connection := self._take_idle(node):
                connection.close()
