"""Idle connections."""

import select
import socket
import struct
import time
from collections import defaultdict, deque
from typing import Generic, Protocol, TypeVar

from ._settings import Node

CONNECTIONS_MAX = 256
# Firewalls forget idle connections without telling either end.
IDLE_MAX_S = 30
# After a plain close, the system goes on sending an abandoned request, which may arrive when its id is forgotten.
RESET_ON_CLOSE = (socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def is_readable(descriptor: int) -> bool:
    """An idle connection that is readable has been closed, or holds bytes that answer no request."""
    # Windows has no `poll`, and elsewhere `select` fails for high descriptors.
    if not hasattr(select, "poll"):
        return any(select.select([descriptor], [], [], 0))
    events = select.poll()
    events.register(descriptor, select.POLLIN)
    return bool(events.poll(0))


class Pooled(Protocol):
    address: str
    idle_since: float

    def is_open(self) -> bool: ...

    def close(self) -> None: ...


C = TypeVar("C", bound=Pooled)


class Pool(Generic[C]):
    """Safe for threads, because a deque's `append` and `pop` are atomic."""

    def __init__(self) -> None:
        self._idle: defaultdict[Node, deque[C]] = defaultdict(deque)

    def take(self, node: Node) -> C | None:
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

    def put(self, node: Node, connection: C) -> None:
        if len(self._idle[node]) >= CONNECTIONS_MAX:
            connection.close()
            return
        connection.idle_since = time.monotonic()
        self._idle[node].append(connection)

    def close(self) -> None:
        for node in list(self._idle):
            while connection := self.take(node):
                connection.close()
