"""Runs a worker's handlers, watches them, and turns each end into a result."""

import asyncio
import builtins
import inspect
import logging
import sys
import time
from collections.abc import AsyncGenerator, Callable, Generator
from concurrent.futures import Future

from . import _tracing
from ._channel import Channel
from ._job import Job, Settlement
from ._message import Bury, Later, Message, Retry
from ._reasons import plain_reason, typed_reason
from ._time import Duration, seconds

log = logging.getLogger("nsquorum")

CANCELLED_BY_CLOSE = "the handler was cancelled when its worker was closed"


class NotStarted(RuntimeError):
    """Python starts no handler's thread, for example because the main thread has ended."""


class LeaseEnded(Exception):
    """A lease has ended while its message waited for a handler's thread."""


class Options:
    def __init__(self, concurrency: int, has_typed_reasons: bool, handler_timeout: Duration | None) -> None:
        self.concurrency = concurrency
        self.has_typed_reasons = has_typed_reasons
        self.handler_timeout_s = None if handler_timeout is None else seconds("handler_timeout", handler_timeout)
        if concurrency < 1:
            raise ValueError(f"concurrency must be at least 1, not {concurrency}")
        if self.handler_timeout_s == 0:
            raise ValueError("handler_timeout must be more than 0 seconds, or None for no limit")


class Handling:
    def __init__(
        self, channel: Channel, handler: Callable[[Message], object], options: Options, can_cancel: bool
    ) -> None:
        # An error that must end the worker.
        self.fatal: BaseException | None = None
        self._channel = channel
        self._handler = handler
        self.options = options
        self._can_cancel = can_cancel

    async def run(self, job: Job) -> Settlement:
        channel = self._channel
        node = channel.cluster.routes.first_for(channel.topic)
        try:
            with _tracing.processing(channel.topic, channel.name, job.message, node):
                await self._call_handler(job)
        except NotStarted as error:
            self.fatal = error
            return Settlement(job, "return")
        except LeaseEnded:
            return Settlement(job, "return")
        except Retry as retry:
            return Settlement(job, "retry", str(retry), retry.delay)
        except Bury as bury:
            return Settlement(job, "bury", plain_reason(bury))
        except BaseException as error:
            if later := later_in(error):
                return Settlement(job, "later", str(later), later.delay)
            log.exception("the handler failed on message %s of %s", job.message.id, channel.topic)
            # Such as SystemExit.
            if not isinstance(error, Exception | asyncio.CancelledError):
                self.fatal = error
            reason = typed_reason(error) if self.options.has_typed_reasons else plain_reason(error)
            return Settlement(job, "retry", reason)
        return Settlement(job, "finish")

    async def _call_handler(self, job: Job) -> None:
        job.began_at = time.monotonic()
        if self.options.handler_timeout_s is not None:
            job.overdue_at = job.began_at + self.options.handler_timeout_s
        try:
            result = self._handler(job.message)
            if inspect.isawaitable(result):
                result = await result
            check_result(result)
        except asyncio.CancelledError as cancellation:
            if not job.is_cancelled:
                raise
            # The traceback shows where the handler was waiting.
            raise self._timeout_error(job).with_traceback(cancellation.__traceback__) from None
        finally:
            self._channel.pace.note_handler(time.monotonic() - job.began_at)
        # The handler has swallowed the cancellation, and may have left its work undone.
        if job.is_cancelled:
            raise self._timeout_error(job)
        if job.message._lease.is_loss_seen:
            raise RuntimeError("the handler returned after it had seen that its lease was lost")

    def _timeout_error(self, job: Job) -> TimeoutError:
        if job.is_given_back:
            return TimeoutError(CANCELLED_BY_CLOSE)
        return TimeoutError(
            f"the handler was cancelled after its handler_timeout of {self.options.handler_timeout_s} s"
        )

    def log_lost_lease(self, job: Job) -> None:
        if not job.is_loss_logged:
            job.is_loss_logged = True
            topic = self._channel.topic
            log.warning("lost the lease of message %s of %s, so another worker may get it", job.message.id, topic)

    def watch(self, job: Job) -> None:
        """Logs a running handler's lost lease, and cancels the handler when it is overdue."""
        topic = self._channel.topic
        if job.runs_without_lease():
            self.log_lost_lease(job)
        if time.monotonic() >= job.overdue_at and not job.is_overdue:
            job.is_overdue = True
            log.error("the handler of message %s of %s is overdue, so its lease is left to end", job.message.id, topic)
            if self._can_cancel and job.task:
                job.is_cancelled = True
                job.task.cancel()


def later_in(error: BaseException) -> Later | None:
    """The error if it is a `Later`. For a group of only `Later`s, as from a `TaskGroup`, the longest one."""
    if sys.version_info >= (3, 11) and isinstance(error, builtins.BaseExceptionGroup):
        laters = [later for member in error.exceptions if (later := later_in(member))]
        if len(laters) == len(error.exceptions):
            return max(laters, key=lambda later: later.delay or 0)
    return error if isinstance(error, Later) else None


def check_result(result: object) -> None:
    """Keeps slips from finishing a message that was not handled."""
    if isinstance(result, Retry | Later | Bury):
        raise result
    # As in pynsq.
    if result is False:
        raise RuntimeError("the handler returned False")
    if inspect.isawaitable(result) or isinstance(result, Future | Generator | AsyncGenerator):
        raise TypeError(f"the handler returned a {type(result).__name__} instead of doing its work")
