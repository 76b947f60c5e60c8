"""Python runs a signal handler in the main thread, between any two of its steps."""

import sys
import threading
import unittest
from collections.abc import Callable
from types import FrameType

import nsquorum
from harness.processes import PATIENCE_S

from cluster import without_nodes
from proxy import OF_NODE, Answer, Proxy, Request, node_error


class SignalHandlers(unittest.TestCase):
    def test_a_publish_can_interrupt_another_at_each_line(self) -> None:
        """A trace function runs where a signal handler can, and misses no line."""
        failures = [node_error(503, "TIMED_OUT")]

        def fail_the_interrupted_call_once(request: Request) -> Answer:
            if request.query()["topic"] == "invoices" and failures:
                return failures.pop()
            return Answer(200, b'{"once":true}', OF_NODE)

        proxy = Proxy(without_nodes(), "/publish", usual_step=fail_the_interrupted_call_once)
        shop = self.enterContext(nsquorum.Client(**proxy.settings("shop"), timeout=PATIENCE_S))
        lines: set[tuple[str, int]] = set()
        published = threading.Event()

        def interrupt(frame: FrameType, *_: object) -> Callable[..., object]:
            line = (frame.f_globals["__name__"], frame.f_lineno)
            if line[0].startswith("nsquorum.") and line not in lines:
                lines.add(line)
                shop.publish(f"events{len(lines)}", "signal")
            return interrupt

        def publish() -> None:
            sys.settrace(interrupt)
            shop.publish("invoices", "RE-17")
            published.set()

        threading.Thread(target=publish, daemon=True).start()
        self.assertTrue(published.wait(PATIENCE_S), "the publish hangs or has failed")
        self.assertGreater(len(proxy.requests), 100)
