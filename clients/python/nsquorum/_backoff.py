"""Keeps a patient worker from using up the attempts of a whole backlog while, for example, its database is away."""

import logging
import time

from ._job import Job

log = logging.getLogger("nsquorum")

FAILURES_IN_A_ROW = 3
PAUSE_FIRST_S = 1
PAUSE_MAX_S = 5


class Backoff:
    def __init__(self, name: str) -> None:
        self._name = name
        self._failures = 0
        self._pause_s = PAUSE_FIRST_S
        self._resume_at = 0.0
        # The single message that shows whether handlers work again.
        self._trial: Job | None = None

    def is_active(self) -> bool:
        return self._failures >= FAILURES_IN_A_ROW

    def allowed(self, count: int) -> int:
        """How many of `count` messages the worker may take at this moment."""
        if not self.is_active():
            return count
        if time.monotonic() < self._resume_at:
            return 0
        trial = self._trial
        # A trial that hangs must not stop the worker for good.
        if trial and trial.is_running and not trial.is_overdue and not trial.runs_without_lease():
            return 0
        return min(count, 1)

    def note_start(self, job: Job) -> None:
        if self.is_active():
            self._trial = job

    def note_success(self) -> None:
        self._failures = 0
        self._trial = None

    def note_failure(self, job: Job) -> None:
        self._failures += 1
        if self._failures == FAILURES_IN_A_ROW:
            log.warning("the worker of %s takes single messages until a handler succeeds", self._name)
            self._pause_s = PAUSE_FIRST_S
        elif job is self._trial:
            self._pause_s = min(2 * self._pause_s, PAUSE_MAX_S)
        self._resume_at = time.monotonic() + self._pause_s
