"""Runs a blocking handler in threads, for an event loop."""

import asyncio
import contextlib
import contextvars
import functools
import queue
import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from ._handling import LeaseEnded, NotStarted
from ._message import Message

THREAD_NAME = "nsquorum-handler"

# What a handler has returned, or raised. A future cannot carry StopIteration as its exception.
End = tuple[object, BaseException | None]


class DaemonThreads:
    """For handlers that may never end. Python's exit would wait for the threads of a `ThreadPoolExecutor`.

    The caller submits from one thread, and has at most `count_max` functions unfinished. None may raise.
    """

    def __init__(self, count_max: int) -> None:
        self._count_max = count_max
        self._count = 0
        self._idle = threading.Semaphore(0)
        self._waiting: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()

    def submit(self, function: Callable[[], None], /) -> None:
        if not self._idle.acquire(blocking=False) and self._count < self._count_max:
            threading.Thread(target=self._serve, name=f"{THREAD_NAME}_{self._count}", daemon=True).start()
            self._count += 1
        self._waiting.put(function)

    def shutdown(self) -> None:
        """Does not wait: each thread ends after its function."""
        for _ in range(self._count):
            self._waiting.put(None)

    def _serve(self) -> None:
        while function := self._waiting.get():
            function()
            self._idle.release()


class ThreadedHandler:
    """Ends that come together share one wake-up. With `wrap_future`, a message costs a third more processor time."""

    def __init__(self, handler: Callable[[Message], object], concurrency: int) -> None:
        self.threads: DaemonThreads | ThreadPoolExecutor = DaemonThreads(concurrency)
        self._handler = handler
        # Safe for threads, because a deque's `append` and `popleft` are atomic. It has at most one end for each place.
        self._ends: deque[tuple[asyncio.Future[End], End]] = deque()
        self._is_loop_woken = False

    async def __call__(self, message: Message) -> object:
        ended: asyncio.Future[End] = asyncio.get_running_loop().create_future()
        try:
            self.threads.submit(functools.partial(contextvars.copy_context().run, self._handle, message, ended))
        except RuntimeError as error:
            raise NotStarted(f"cannot start a handler: {error}") from error
        result, failure = await ended
        if failure is not None:
            raise failure
        return result

    def _handle(self, message: Message, ended: asyncio.Future[End]) -> None:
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
