"""Which rate counts, and when a system leaves the ladder."""

import unittest

from rates import Point, highest_rate, is_behind


def ladder(*p99s_ms):
    return [Point("nats", 100 * step, 1, p99_ms, 1) for step, p99_ms in enumerate(p99s_ms, 1)]


class Rates(unittest.TestCase):
    def test_only_a_rate_within_the_bound_counts(self):
        self.assertEqual(highest_rate(ladder(5, 99, 100, 300), "nats"), 200)
        self.assertEqual(highest_rate(ladder(150), "nats"), 0)
        self.assertEqual(highest_rate(ladder(5), "kafka"), 0)

    def test_a_system_leaves_after_three_misses_in_a_row(self):
        self.assertFalse(is_behind(ladder(5, 700)))
        self.assertFalse(is_behind(ladder(150, 150)))
        self.assertFalse(is_behind(ladder(150, 150, 50, 150)))
        self.assertTrue(is_behind(ladder(5, 150, 150, 150)))

    def test_a_system_leaves_at_once_if_its_median_misses_the_bound(self):
        self.assertTrue(is_behind([Point("nats", 100, p50_ms=120, p99_ms=300, cpu_us=1)]))
