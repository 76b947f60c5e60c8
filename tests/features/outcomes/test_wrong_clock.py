"""A message whose timestamp is weeks ahead hides none of the messages behind it."""

import json
import os
import struct
import subprocess
import tempfile
from pathlib import Path

from harness.nodes import Node
from harness.waiting import until

from one_node import BINARY, OneNode

MOVED_CLOCK = Path(__file__).resolve().parents[2] / "cluster/src/clocks/moved.c"
DAY_S = 86400


class WrongClock(OneNode):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="outcomes-")))
        library = self.folder / "moved.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, MOVED_CLOCK], check=True)
        self.clock = self.enterContext(open(self.folder / "clock", "wb", buffering=0))
        self.set_clock(0)
        self.node = Node(BINARY, self.folder)
        self.addCleanup(self.node.stop)
        self.node.start(env=os.environ | {"LD_PRELOAD": str(library), "NSQUORUM_CLOCK_AHEAD": self.clock.name})
        self.node.until_serving()

    def set_clock(self, seconds_ahead):
        os.pwrite(self.clock.fileno(), struct.pack("q", seconds_ahead), 0)

    def listed(self, *borders):
        lines = self.ask("peek invoices/billing --outcomes --json", *borders).stdout.splitlines()
        *rows, totals = map(json.loads, lines)
        self.assertTrue(totals["complete"])
        return {row["dedup_key"]: row["timestamp"] for row in rows}

    def test_each_message_is_in_the_period_of_its_own_timestamp(self):
        self.ask("topic set invoices dedup_key=json:/number keep=90d")
        self.ask("channel create invoices/billing")
        for number, days_ahead in [("a", 0), ("stray", 40), ("b", 0), ("c", 0), ("d", 0)]:
            self.set_clock(days_ahead * DAY_S)
            self.ask("pub invoices", json.dumps({"number": number}))
        times = self.listed()
        self.assertEqual(max(times, key=times.get), "stray")
        self.assertEqual(list(self.listed("--until", times["d"])), ["a", "b", "c"])
        self.assertEqual(list(self.listed("--from", times["b"], "--until", times["d"])), ["b", "c"])
        self.assertEqual(list(self.listed("--from", times["d"])), ["stray", "d"])

    def test_a_period_is_open_until_it_has_ended_by_the_clock_of_the_nodes(self):
        self.set_clock(-DAY_S)
        self.ask("channel set invoices/billing max_attempts=1")
        totals = "peek invoices/billing --outcomes --json --accept-partial --until=1h"
        until(lambda: json.loads(self.ask(totals).stdout)["open"], "the period to be open")
