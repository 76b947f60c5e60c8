"""Statistics that are read while a leader changes."""

import unittest

import steady


def reading(*counts):
    return [{"topics": [{"topic_name": "t", "message_count": count}]} for count in counts]


class Steady(unittest.TestCase):
    def test_a_reading_between_two_leaders_is_not_used(self):
        twice, never, led = reading(7, 7), reading(0, 0), reading(0, 9)
        for between in (twice, never):
            readings = iter([reading(7, 0), between, led, led, None])
            self.assertEqual(steady.answers(lambda readings=readings: next(readings)), led)

    def test_a_topic_without_messages_is_steady(self):
        self.assertEqual(steady.answers(lambda: reading(0, 0)), reading(0, 0))


if __name__ == "__main__":
    unittest.main()
