"""Durations as callers give them, and the clock by which leases end."""

import contextlib
import math
import re
import sys
import time
from datetime import timedelta
from email.utils import mktime_tz, parsedate_tz

Duration = float | timedelta
# The server counts milliseconds in 32 bits.
SECONDS_MAX = (2**32 - 1) // 1000


def lease_clock() -> float:
    """Seconds that also pass while the machine sleeps, unlike those of `time.monotonic`."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    return time.time()


def seconds(name: str, duration: Duration) -> float:
    if isinstance(duration, timedelta):
        duration = duration.total_seconds()
    if not 0 <= duration <= SECONDS_MAX:
        raise ValueError(f"{name} must be from 0 to {SECONDS_MAX} seconds, not {duration}")
    return duration


def retry_after_seconds(header: str) -> float:
    """Reads seconds or an HTTP date. Anything else gives 0."""
    wait_s = 0.0
    if re.fullmatch(r"[0-9]+(\.[0-9]+)?", header.strip()):
        wait_s = float(header)
    else:
        with contextlib.suppress(ValueError, OverflowError, IndexError):
            if date := parsedate_tz(header):
                wait_s = mktime_tz(date) - time.time()
    return min(max(wait_s, 0), SECONDS_MAX)


def milliseconds(duration_s: float) -> int:
    """Rounds up, so that no message comes early."""
    return math.ceil(duration_s * 1000)
