"""The clock by which leases end."""

import sys
import time


def lease_clock() -> float:
    """Seconds that also pass while the machine sleeps, unlike those of `time.monotonic`."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    return time.time()
