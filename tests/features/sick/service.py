"""How well the clients at some nodes were served between two moments."""

from collections import Counter
from typing import NamedTuple

from traffic import PERIOD_S, SHARED

SLOW_S = 1


class Wait(NamedTuple):
    end: float
    seconds: float
    what: str


class Service:
    def __init__(self, traffic, nodes, begin, end):
        self.traffic = traffic
        self.journal = traffic.journal()
        self.names = [node.name for node in nodes]
        self.begin = begin
        self.end = end

    def wait(self, begin, end, what):
        end = min(end, self.end)
        return Wait(end, end - max(begin, self.begin), what)

    def waits(self):
        """From each first attempt to its OK, and from each OK to its deliveries. Unfinished waits count too."""
        for invoice, sent in self.journal.sent.items():
            if invoice.producer not in self.names:
                continue
            acknowledged = self.journal.acknowledged.get(invoice, self.end)
            yield self.wait(sent, acknowledged, f"a publish to {invoice.topic} at {invoice.producer}")
            for channel in self.traffic.channels[invoice.topic]:
                if channel == SHARED or channel in self.names:
                    delivered = self.journal.delivered.get((invoice, channel), self.end)
                    yield self.wait(acknowledged, delivered, f"a delivery on {invoice.topic}/{channel}")

    def last_slow_wait(self):
        """Service is back when this wait ends. It is None if no client noticed the fault."""
        return max((wait for wait in self.waits() if wait.seconds > SLOW_S), default=None)

    def share_of_usual_rate(self, since):
        """The rate of the slowest producer, where 1 is a publish in each period."""
        counts = Counter()
        for invoice, at in self.journal.acknowledged.items():
            if since <= at <= self.end:
                counts[invoice.topic, invoice.producer] += 1
        fewest = min(counts[topic, name] for topic in self.traffic.topics for name in self.names)
        return fewest * PERIOD_S / (self.end - since)
