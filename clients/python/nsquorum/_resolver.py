"""Looks a node's name up for an event loop.

The loop's own lookup needs a thread of its executor. Handlers can fill that executor for longer than a lease, and
Python shuts it down before `atexit` closes a worker.
"""

import asyncio
import contextlib
import ipaddress
import socket
import threading
from concurrent.futures import Future


class Lookup:
    def __init__(self, host: str, port: int) -> None:
        self.addresses: Future[list[str]] = Future()
        # A caller that times out must not cancel the lookup for the others.
        self.addresses.set_running_or_notify_cancel()
        self.thread = threading.Thread(target=self._run, args=[host, port], name="nsquorum-lookup", daemon=True)
        try:
            self.thread.start()
        except RuntimeError:
            # Python 3.12 starts no thread while it exits.
            self._run(host, port)

    def _run(self, host: str, port: int) -> None:
        try:
            found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
        except Exception as error:
            self.addresses.set_exception(error)
        else:
            self.addresses.set_result([str(address[0]) for *_, address in found])


class Resolver:
    """Callers share a running lookup, which bounds the threads."""

    def __init__(self) -> None:
        self._latest: Lookup | None = None

    async def resolve(self, host: str, port: int) -> list[str]:
        with contextlib.suppress(ValueError):
            ipaddress.ip_address(host)
            return [host]
        lookup = self._latest
        # In a forked child, the parent's threads are not alive.
        if lookup is None or not lookup.thread.is_alive():
            lookup = Lookup(host, port)
            self._latest = lookup
        return await asyncio.wrap_future(lookup.addresses)
