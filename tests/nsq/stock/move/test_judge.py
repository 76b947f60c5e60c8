"""The judge must find each kind of fault, and must allow what the guarantees allow."""

import unittest

import judge
from invoices import CYCLE, Invoice, invoice_at

FIRST = Invoice(host=0, position=0, customer=1, number="RE-1")
SECOND = Invoice(host=0, position=1, customer=1, number="RE-2")
REUSED = Invoice(host=0, position=2, customer=1, number="RE-1")
UNNUMBERED = Invoice(host=0, position=3, customer=1, number=None)
OF_OTHER_CUSTOMER = Invoice(host=0, position=4, customer=2, number="RE-3")
OF_OTHER_HOST = Invoice(host=1, position=5, customer=1, number="RE-4")
ALL = [FIRST, SECOND, REUSED, UNNUMBERED, OF_OTHER_CUSTOMER, OF_OTHER_HOST]


def acknowledged(invoices, times_sent=1):
    return [judge.Published(invoice, times_sent, is_acknowledged=True) for invoice in invoices]


def bodies(*invoices):
    return [invoice.body for invoice in invoices]


class Judge(unittest.TestCase):
    def test_a_faultless_run_has_no_faults(self):
        for find in (judge.lost, judge.unknown, judge.doubled, judge.overtaken):
            self.assertEqual(find(acknowledged(ALL), bodies(*ALL)), [])

    def test_a_lost_invoice_is_found_although_its_number_has_arrived(self):
        self.assertEqual(judge.lost(acknowledged([FIRST, REUSED]), bodies(FIRST)), [REUSED])

    def test_an_invoice_without_an_ok_may_be_missing(self):
        self.assertEqual(judge.lost([judge.Published(FIRST, times_sent=1)], []), [])

    def test_a_changed_body_is_found(self):
        self.assertEqual(judge.unknown(acknowledged(ALL), [FIRST.body[:-1]]), [FIRST.body[:-1]])

    def test_a_doubled_invoice_is_found_although_its_producer_has_repeated_it(self):
        published = acknowledged(ALL, times_sent=2)
        self.assertEqual(judge.doubled(published, bodies(FIRST, *ALL, REUSED)), [FIRST, REUSED])

    def test_an_invoice_without_a_number_may_be_stored_only_as_often_as_it_was_sent(self):
        stored = bodies(UNNUMBERED, UNNUMBERED)
        self.assertEqual(judge.doubled(acknowledged(ALL, times_sent=2), stored), [])
        self.assertEqual(judge.doubled(acknowledged(ALL, times_sent=1), stored), [UNNUMBERED])

    def test_reordered_invoices_are_found(self):
        self.assertEqual(judge.overtaken(acknowledged(ALL), bodies(UNNUMBERED, FIRST, SECOND)), [FIRST, SECOND])

    def test_other_hosts_and_customers_may_overtake(self):
        self.assertEqual(judge.overtaken(acknowledged(ALL), bodies(OF_OTHER_HOST, OF_OTHER_CUSTOMER, FIRST)), [])

    def test_a_second_delivery_is_no_reordering(self):
        self.assertEqual(judge.overtaken(acknowledged(ALL), bodies(FIRST, SECOND, FIRST)), [])

    def test_a_cycle_has_two_repeats_a_reused_number_and_a_missing_one(self):
        distinct = {invoice_at(0, position) for position in range(CYCLE)}
        self.assertEqual(len(set(bodies(*distinct))), CYCLE - 2)
        self.assertEqual(sum(invoice.number is None for invoice in distinct), 1)
        self.assertEqual(judge.count_key_faults(acknowledged(distinct)), 2)
