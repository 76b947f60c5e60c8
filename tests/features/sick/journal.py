"""What the clients have noted about each invoice, and whether any invoice was harmed."""

from collections import Counter, defaultdict
from typing import NamedTuple


class Invoice(NamedTuple):
    topic: str
    producer: str
    number: int


class Journal:
    """`sent` and `acknowledged` map invoices to times. `delivered` maps (invoice, channel) to the first time."""

    def __init__(self, text):
        self.sent = {}
        self.acknowledged = {}
        self.errors = 0
        self.delivered = {}
        self.message_ids = defaultdict(set)
        # A client may still be writing the last line.
        for line in text.split("\n")[:-1]:
            milliseconds, event, topic, producer, number, *details = line.split()
            invoice = Invoice(topic, producer, int(number))
            at = int(milliseconds) / 1000
            if event == "sent":
                self.sent[invoice] = at
            elif event == "acknowledged":
                self.acknowledged[invoice] = at
            elif event == "failed":
                self.errors += 1
            else:
                channel, message_id = details
                self.delivered.setdefault((invoice, channel), at)
                self.message_ids[invoice].add(message_id)

    def undelivered(self, channels_by_topic):
        due = {(invoice, channel) for invoice in self.acknowledged for channel in channels_by_topic[invoice.topic]}
        return sorted(due - self.delivered.keys())

    def doubled(self):
        """Invoices that were stored twice. A second delivery of the same message breaks no promise."""
        return [invoice for invoice, ids in self.message_ids.items() if len(ids) > 1]

    def reordered(self):
        """Invoices that a channel delivered after a later invoice of the same producer."""
        highest = Counter()
        found = []
        for invoice, channel in self.delivered:
            sequence = (invoice.topic, invoice.producer, channel)
            if invoice.number < highest[sequence]:
                found.append((invoice, channel))
            highest[sequence] = max(highest[sequence], invoice.number)
        return found
