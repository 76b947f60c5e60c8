"""How a test fails, and what it tells `./dev test`."""

import contextlib
import shlex
import time

QUICK_TEST_BUDGET_S = 10


class Failed(AssertionError):
    """Something is not as the test expects. unittest reports it as a failure, not as an error."""


def check(holds, what):
    if not holds:
        raise Failed(what)


def print_repeat(*command):
    """Names the command, relative to the repository, that runs one failed test alone. `./dev test` ends with it."""
    print(f"REPEAT: {shlex.join(map(str, command))}", flush=True)


@contextlib.contextmanager
def named_if_slow(test):
    """For the summary of the quick tier."""
    began = time.monotonic()
    yield
    seconds = int(time.monotonic() - began)
    if seconds >= QUICK_TEST_BUDGET_S:
        # One write, because tests run in several threads.
        print(f"SLOW: {seconds} s: {test}\n", end="", flush=True)
