"""Compares what the producers published with what was stored and consumed. Each function returns the faults it finds.

`bodies` are those of the cluster's log or of a channel's consumers, in their order.
"""

import collections
from dataclasses import dataclass

from invoices import Invoice


@dataclass
class Published:
    """What a producer did with one body."""

    invoice: Invoice
    # The producer's own repeats count, and so do its attempts without an answer.
    times_sent: int = 0
    is_acknowledged: bool = False


def lost(published, bodies):
    found = set(bodies)
    return [one.invoice for one in published if one.is_acknowledged and one.invoice.body not in found]


def unknown(published, bodies):
    sent = {one.invoice.body for one in published}
    return [body for body in bodies if body not in sent]


def doubled(published, stored_bodies):
    """No key can drop a repeat of an invoice without a number, but forwarding must add no copy of its own."""
    copies = collections.Counter(stored_bodies)
    faults = []
    for one in published:
        allowed = 1 if one.invoice.number else one.times_sent
        if copies[one.invoice.body] > allowed:
            faults.append(one.invoice)
    return faults


def overtaken(published, bodies):
    """Invoices that come after a later one of the same host and customer. Only the first copy of a body counts."""
    unseen = {one.invoice.body: one.invoice for one in published}
    latest = {}
    faults = []
    for body in bodies:
        invoice = unseen.pop(body, None)
        if invoice is None:
            continue
        sequence = (invoice.host, invoice.customer)
        if invoice.position < latest.get(sequence, 0):
            faults.append(invoice)
        else:
            latest[sequence] = invoice.position
    return faults


def count_key_faults(published):
    """How many of the acknowledged invoices lack a number, or share it with an earlier one."""
    invoices = [one.invoice for one in published if one.is_acknowledged]
    numbers = {invoice.number for invoice in invoices if invoice.number}
    return len(invoices) - len(numbers)
