"""The addresses of a node's name, in the order in which a new connection tries them."""

import asyncio
import contextlib
import ipaddress
import math
import socket
import threading
import time
from concurrent.futures import Future


class Addresses:
    def __init__(self, host: str) -> None:
        self._host = host
        self._failed_at: dict[str, float] = {}
        self._lookup: tuple[threading.Thread, Future[list[str]]] | None = None

    def note_failure(self, address: str) -> None:
        self._failed_at[address] = time.monotonic()

    def failed_at(self, address: str) -> float:
        return self._failed_at.get(address, -math.inf)

    def look_up(self) -> list[str]:
        """The address that has failed most recently comes last. Forgets addresses that the name has lost."""
        found = [str(address[0]) for *_, address in socket.getaddrinfo(self._host, None, type=socket.SOCK_STREAM)]
        for address in list(self._failed_at):
            if address not in found:
                self._failed_at.pop(address, None)
        return sorted(found, key=self.failed_at)

    async def look_up_in_thread(self) -> list[str]:
        """Callers share a running lookup, which bounds the threads.

        The loop's own lookup needs a thread of its executor. Handlers can fill that executor for longer than a lease,
        and Python shuts it down before `atexit` closes a worker.
        """
        with contextlib.suppress(ValueError):
            ipaddress.ip_address(self._host)
            return [self._host]
        # In a forked child, the parent's threads are not alive.
        if self._lookup and self._lookup[0].is_alive():
            return await asyncio.wrap_future(self._lookup[1])
        found: Future[list[str]] = Future()
        # A caller that times out must not cancel the lookup for the others.
        found.set_running_or_notify_cancel()
        thread = threading.Thread(target=self._look_up_into, args=[found], name="nsquorum-lookup", daemon=True)
        try:
            thread.start()
        except RuntimeError:
            # Python 3.12 starts no thread while it exits.
            return self.look_up()
        self._lookup = thread, found
        return await asyncio.wrap_future(found)

    def _look_up_into(self, found: Future[list[str]]) -> None:
        try:
            found.set_result(self.look_up())
        except Exception as error:
            found.set_exception(error)
