"""The ids of calls that may have stored their messages. A program's resend takes the id, and so stores once."""

import contextlib
import hashlib
import os
from collections import deque
from dataclasses import dataclass

CALLS_MAX = 1024


@dataclass(eq=False)
class UnknownCall:
    digest: bytes
    id: bytes
    since: float


def digest_of(topic: str, content: bytes) -> bytes:
    """Covers the process, so that a forked child takes no id of its parent."""
    return hashlib.sha256(repr((os.getpid(), topic)).encode() + content).digest()


class Resends:
    """Safe for threads and signal handlers, because a deque's `append`, `copy` and `remove` are atomic."""

    def __init__(self) -> None:
        self._calls: deque[UnknownCall] = deque(maxlen=CALLS_MAX)

    def keep(self, topic: str, content: bytes, call_id: bytes, since: float) -> None:
        self._calls.append(UnknownCall(digest_of(topic, content), call_id, since))

    def take(self, topic: str, content: bytes) -> UnknownCall | None:
        if not self._calls:
            return None
        digest = digest_of(topic, content)
        for call in self._calls.copy():
            if call.digest == digest:
                # Another thread may have taken it.
                with contextlib.suppress(ValueError):
                    self._calls.remove(call)
                    return call
        return None
