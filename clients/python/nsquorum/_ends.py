"""Takes the ends of handlers from their threads to the event loop.

Ends that come together share one wake-up. With `wrap_future`, a message costs about a third more processor time.
"""

import asyncio
import contextlib
from collections import deque
from collections.abc import Callable

from ._message import LeaseEnded, Message

# What a handler has returned, or raised. A future cannot carry StopIteration as its exception.
End = tuple[object, BaseException | None]


class Ends:
    """Safe for threads, because a deque's `append` and `popleft` are atomic."""

    def __init__(self, handler: Callable[[Message], object]) -> None:
        self._handler = handler
        self._ends: deque[tuple[asyncio.Future[End], End]] = deque()
        self._is_loop_woken = False

    def handle(self, message: Message, ended: asyncio.Future[End]) -> None:
        try:
            if message._lease.has_ended():
                raise LeaseEnded
            self._ends.append((ended, (self._handler(message), None)))
        except BaseException as error:
            self._ends.append((ended, (None, error)))
        if not self._is_loop_woken:
            self._is_loop_woken = True
            # The loop of a stuck worker is closed.
            with contextlib.suppress(RuntimeError):
                ended.get_loop().call_soon_threadsafe(self._deliver)

    def _deliver(self) -> None:
        # First, so that an end which this turn misses wakes the loop again.
        self._is_loop_woken = False
        while self._ends:
            ended, end = self._ends.popleft()
            if not ended.cancelled():
                ended.set_result(end)
