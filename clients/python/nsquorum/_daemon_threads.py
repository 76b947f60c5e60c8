"""Threads for handlers that may never end. Python's exit would wait for those of a `ThreadPoolExecutor`."""

import queue
import threading
from collections.abc import Callable

THREAD_NAME = "nsquorum-handler"


class DaemonThreads:
    """The caller submits from one thread, and has at most `count_max` functions unfinished. None may raise."""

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
