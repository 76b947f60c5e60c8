"""The two workers. The blocking worker is the asyncio one, with threads."""

import asyncio
import contextvars
import inspect
import logging
import sys
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from ._channel import Channel
from ._dispatcher import Dispatcher
from ._handling import Handling, Options
from ._health import Health
from ._message import Message
from ._outcomes import Stuck
from ._signals import stopping_on_signals
from ._threads import THREAD_NAME, ThreadedHandler
from ._time import Duration, seconds

log = logging.getLogger("nsquorum")

CLOSE_TIMEOUT_S = 30
# How long `close` waits for the messages of cancelled handlers to go back.
GIVE_BACK_S = 1


class BaseWorker:
    _dispatcher: Dispatcher

    def stop(self) -> None:
        """Makes the worker end once the running handlers have ended. Does not wait, and is safe in any thread."""
        self._dispatcher.stop()

    def health(self) -> Health:
        """Asks no node, and is safe in any thread."""
        return self._dispatcher.health()

    def _raise_fatal(self) -> None:
        if self._dispatcher.fatal:
            raise self._dispatcher.fatal

    def _log_fatal(self) -> None:
        if error := self._dispatcher.fatal:
            log.error("the worker of %s has ended: %s", self._dispatcher.name, error, exc_info=error)

    def _log_unfinished(self, timeout_s: float) -> None:
        log.warning(
            "the worker of %s has not ended within %s s, so messages may repeat", self._dispatcher.name, timeout_s
        )


class AsyncWorker(BaseWorker):
    """Runs a coroutine for each message. `AsyncClient.worker` makes one."""

    def __init__(self, channel: Channel, handler: Callable[[Message], object], options: Options) -> None:
        self._dispatcher = Dispatcher(channel, Handling(channel, handler, options, can_cancel=True))
        self._task: asyncio.Task[None] | None = None

    async def run(self) -> None:
        """Works until `stop`, SIGTERM, SIGINT or cancellation. Raises `Refused` or `Stuck` if it cannot go on."""
        self._dispatcher.begin()
        with stopping_on_signals(self.stop):
            self._task = asyncio.create_task(self._dispatcher.work())
            try:
                await asyncio.shield(self._task)
            except asyncio.CancelledError:
                self.stop()
                await self._task
                raise
        # `asyncio.run` waits for handlers that ignore cancellation, so it may never show the exception.
        if isinstance(self._dispatcher.fatal, Stuck):
            self._log_fatal()
        self._raise_fatal()

    def start(self) -> None:
        """Works in a task of the running event loop, and leaves signals alone. Logs the error that `run` raises."""
        loop = asyncio.get_running_loop()
        self._dispatcher.begin()
        self._task = loop.create_task(self._dispatcher.work())
        self._task.add_done_callback(lambda _: self._log_fatal())

    async def close(self, timeout: Duration = CLOSE_TIMEOUT_S) -> None:
        """Stops, and waits for the running handlers and their results.

        After `timeout` it cancels the handlers, and waits one more second while their messages go back.
        """
        timeout_s = seconds("timeout", timeout)
        self.stop()
        if not self._task:
            return
        await asyncio.wait([self._task], timeout=timeout_s)
        if self._task.done():
            return
        if count := self._dispatcher.cancel_handlers():
            log.warning("close has cancelled %d handlers of %s, whose messages go back", count, self._dispatcher.name)
            await asyncio.wait([self._task], timeout=GIVE_BACK_S)
        else:
            self._log_unfinished(timeout_s)


class Worker(BaseWorker):
    """Runs a function for each message, in threads. `Client.worker` makes one."""

    def __init__(self, channel: Channel, handler: Callable[[Message], object], options: Options) -> None:
        if inspect.iscoroutinefunction(handler):
            raise TypeError("the handler is a coroutine function: use AsyncClient")
        self._handler = ThreadedHandler(handler, options.concurrency)
        self._options = options
        self._dispatcher = Dispatcher(channel, Handling(channel, self._handler, options, can_cancel=False))
        self._is_idle = threading.Event()
        self._is_idle.set()

    def run(self) -> None:
        """Works until `stop`, SIGTERM or SIGINT. Raises `Refused` or `Stuck` if it cannot go on."""
        self._begin()
        # Without a timeout, no handler is ever abandoned, not even by the exit of the main thread.
        if self._options.handler_timeout_s is None:
            self._handler.threads = ThreadPoolExecutor(self._options.concurrency, thread_name_prefix=THREAD_NAME)
        with stopping_on_signals(self.stop):
            self._work()
        self._raise_fatal()

    def start(self) -> None:
        """Works in daemon threads, and leaves signals alone. Logs the error that `run` raises."""
        # The threads would be greenlets, so the whole application would find itself in the worker's event loop.
        gevent = sys.modules.get("gevent.monkey")
        if gevent and gevent.is_module_patched("threading"):
            raise RuntimeError("gevent has patched this process: run the worker in a process without gevent")
        self._begin()
        context = contextvars.copy_context()
        threading.Thread(target=context.run, args=[self._work_in_background], name="nsquorum", daemon=True).start()

    def close(self, timeout: Duration = CLOSE_TIMEOUT_S) -> None:
        """Stops, and waits for the running handlers and their results. After `timeout` they go on unawaited."""
        timeout_s = seconds("timeout", timeout)
        self.stop()
        if not self._is_idle.wait(timeout_s):
            self._log_unfinished(timeout_s)

    def _begin(self) -> None:
        self._dispatcher.begin()
        self._is_idle.clear()

    def _work(self) -> None:
        try:
            asyncio.run(self._dispatcher.work())
        except Exception as error:
            self._dispatcher.fatal = error
        finally:
            self._handler.threads.shutdown()
            self._is_idle.set()

    def _work_in_background(self) -> None:
        self._work()
        self._log_fatal()
