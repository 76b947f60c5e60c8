"""Threads for handlers that may never end. Python's exit would wait for those of a `ThreadPoolExecutor`."""

import queue
import threading
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass

THREAD_NAME = "nsquorum-handler"


@dataclass
class Work:
    function: Callable[[], object]
    result: Future[object]

    def run(self) -> None:
        if self.result.set_running_or_notify_cancel():
            try:
                self.result.set_result(self.function())
            except BaseException as error:
                self.result.set_exception(error)


class DaemonThreads:
    """The caller submits from one thread, and has at most `count_max` functions unfinished."""

    def __init__(self, count_max: int) -> None:
        self._count_max = count_max
        self._count = 0
        self._idle = threading.Semaphore(0)
        self._waiting: queue.SimpleQueue[Work | None] = queue.SimpleQueue()

    def submit(self, function: Callable[[], object], /) -> Future[object]:
        if not self._idle.acquire(blocking=False) and self._count < self._count_max:
            threading.Thread(target=self._serve, name=f"{THREAD_NAME}_{self._count}", daemon=True).start()
            self._count += 1
        work = Work(function, Future())
        self._waiting.put(work)
        return work.result

    def shutdown(self) -> None:
        """Does not wait: each thread ends after its function."""
        for _ in range(self._count):
            self._waiting.put(None)

    def _serve(self) -> None:
        while work := self._waiting.get():
            work.run()
            self._idle.release()
