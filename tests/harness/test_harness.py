"""The promises of the harness itself."""

import contextlib
import io
import socket
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from harness import ports
from harness.checks import Failed, named_if_slow
from harness.ports import Ports
from harness.processes import Server
from harness.waiting import until, wait_for


class BudgetTest(unittest.TestCase):
    def test_only_a_slow_test_is_named(self):
        with mock.patch("harness.checks.time") as clock, contextlib.redirect_stdout(io.StringIO()) as printed:
            clock.monotonic.side_effect = [0, 9.9, 20, 30.1]
            for test in ("short", "long"):
                with named_if_slow(test):
                    pass
        self.assertEqual(printed.getvalue(), "SLOW: 10 s: long\n")


class PortsTest(unittest.TestCase):
    def only(self, *bases):
        return mock.patch.object(ports, "usable_bases", lambda _: list(bases))

    def test_a_block_has_one_owner_even_while_its_node_is_stopped(self):
        with Ports(3) as owned, self.only(owned.base, owned.base + 200), self.assertRaisesRegex(Failed, "no free"):
            Ports()

    def test_a_block_with_a_foreign_server_is_passed_over(self):
        for address in ("127.0.0.1", "127.0.0.2"):
            with self.subTest(address), Ports() as owned, socket.create_server((address, owned.port("peer"))):
                owned.close()
                with self.only(owned.base), self.assertRaisesRegex(Failed, "no free"):
                    Ports()

    def test_a_port_is_free_while_a_starting_child_holds_copies_of_the_probes(self):
        close = socket.socket.close
        copies = []

        def copy_and_close(probe):
            copies.append(probe.dup())
            self.addCleanup(copies[-1].close)
            close(probe)

        with mock.patch.object(socket.socket, "close", copy_and_close):
            owned = self.enterContext(Ports())
        self.assertTrue(copies)
        socket.create_server(("127.0.0.1", owned.port("http"))).close()

    def test_no_port_lies_in_the_range_of_the_kernel(self):
        with tempfile.NamedTemporaryFile("w") as file:
            print("10350\t23649", file=file, flush=True)
            with mock.patch.object(ports, "KERNEL_RANGE", Path(file.name)):
                self.assertEqual(ports.usable_bases(3), [10_000, 10_030, 10_060, 23_700, 23_730, 23_760])


class WaitingTest(unittest.TestCase):
    def start(self, source):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        server = Server("node-2", [sys.executable, "-c", source], folder / "log")
        self.addCleanup(server.stop)
        return server

    def test_a_wait_ends_with_the_last_line_of_a_server_that_exits(self):
        self.start("print('starting'); print('the disk is full'); exit(74)")
        with self.assertRaisesRegex(Failed, "^node-2 exited with 74. The last line of .*/log: the disk is full$"):
            wait_for("something else", lambda: False)

    def test_a_server_that_the_test_has_killed_ends_no_wait(self):
        server = self.start("import time; time.sleep(600)")
        server.kill()
        until(lambda: server.poll() is not None, "the server is gone")
        self.assertEqual(wait_for("a value", lambda: 7), 7)

    def test_until_takes_only_true_for_success(self):
        with self.assertRaisesRegex(Failed, r"the depth is 0: still \[3\]"):
            until(lambda: [3], "the depth is 0", patience_s=0)
