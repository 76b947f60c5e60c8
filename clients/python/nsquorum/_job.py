"""A message that a worker holds."""

import asyncio
import math
import time
from dataclasses import dataclass, field
from datetime import datetime

from ._message import Message

# After this time, a handler without a handler_timeout counts as hung, although its lease may last for hours.
HUNG_AFTER_S = 15 * 60

Identity = tuple[str, datetime | None, bytes]


def identity_of(message: Message) -> Identity:
    """What all deliveries of a message share. The id alone is not enough, because another cluster reuses it."""
    return message.id, message.timestamp, message.body


@dataclass(eq=False)
class Job:
    """Lasts from the delivery until the result is settled."""

    message: Message
    arrived_at: float = field(default_factory=time.monotonic)
    task: asyncio.Task[None] | None = None
    began_at: float = math.inf
    overdue_at: float = math.inf
    is_overdue: bool = False
    is_cancelled: bool = False
    is_given_back: bool = False
    is_loss_logged: bool = False

    def runs_without_lease(self) -> bool:
        """A lease that no node has answered for may still be held. But none is asked about an overdue handler's."""
        is_end_final = self.is_overdue or self.message._lease.is_end_final
        return is_end_final and self.message._lease.has_ended()

    def seems_hung(self) -> bool:
        is_long = self.overdue_at == math.inf and time.monotonic() >= self.began_at + HUNG_AFTER_S
        return self.runs_without_lease() or is_long


@dataclass
class Settlement:
    job: Job
    action: str
    reason: str = ""
    delay_s: float | None = None
