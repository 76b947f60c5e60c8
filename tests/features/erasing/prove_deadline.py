"""At the deadline, no file has an ended message, nothing is overdue, and all needed messages can be read."""

import json
import struct
import time

from fixture import KEEP, until_equal
from harness.http_client import call, get_json
from harness.nsq_tcp import Client

from scene import (
    DEADLINE_S,
    ERASE,
    Scene,
    bodies_of,
    create,
    files,
    longest_stay,
    overdue,
    receive,
    rewrites,
    settle,
    sleep_until,
)

KEPT_S = 16
REPORT_EVERY_S = 10


def give_up(node, topic):
    """As go-nsq does, with the next two messages: five failures, and then a FIN."""
    before = len(node.rows("dead", "list", topic, "billing", "--given-up"))
    with Client(int(node.tcp.rpartition(":")[2])) as client:
        client.ok(f"SUB {topic} billing".encode())
        client.command(b"RDY 2")
        for _ in range(2 * 6):
            message_id, attempts, _ = client.message()
            client.command(b"REQ %s 0" % message_id if attempts <= 5 else b"FIN " + message_id)
        until_equal(lambda: len(node.rows("dead", "list", topic, "billing", "--given-up")), before + 2)


class Deadline(Scene):
    def assert_only(self, node, cases):
        self.assertEqual(self.stored(node), set(cases), (node.name, overdue(node)))
        self.assertEqual(overdue(node), [])

    def end_beside_needed_messages(self, node):
        """Returns the needed bodies, by their topic, which is named after their state."""
        needed = {}
        create(node, "dead")
        self.publish(node, "dead", "discarded")
        settle(node, "dead", action="bury")
        node.ask("dead", "discard", "dead", "billing", "--all", "--yes")
        needed["dead"] = self.publish(node, "dead", "dead")
        settle(node, "dead", action="bury")

        node.ask("topic", "set", "given_up", "compression=off")
        node.ask("channel", "set", "given_up", "billing", "http_receive=on")
        self.publish(node, "given_up", "given up and discarded")
        give_up(node, "given_up")
        node.ask("dead", "discard", "given_up", "billing", "--given-up", "--all", "--yes")
        needed["given_up"] = self.publish(node, "given_up", "given_up")
        give_up(node, "given_up")

        create(node, "deferred")
        needed["deferred"] = self.publish(node, "deferred", "deferred", defer=3_000_000)
        for topic in needed:
            self.publish(node, topic, f"behind {topic}")
            settle(node, topic)
        return needed

    def test_every_kind_of_ending_on_three_nodes_of_which_one_is_killed(self):
        nodes = self.three_nodes(ERASE)
        node = nodes[0]
        self.pay(node, f"keep={KEPT_S}s")
        released = time.monotonic() + longest_stay(KEPT_S)
        needed = self.end_beside_needed_messages(node)
        for topic in ("emptied", "deleted", "cancelled"):
            create(node, topic)
            self.publish(node, topic, topic)
        until_equal(lambda: {"emptied", "deleted", "cancelled"} - self.stored(node), set())
        node.ask("channel", "empty", "emptied", "billing", "--yes")
        node.ask("topic", "delete", "deleted", "--yes")
        for message in node.rows("peek", "cancelled", "billing"):
            node.ask("channel", "finish", "cancelled", "billing", "--id", message["id"], "--yes")
        ended = max(released, time.monotonic())
        sleep_until(ended + DEADLINE_S / 4)
        nodes[1].kill()
        nodes[1].restart()
        sleep_until(ended + DEADLINE_S)
        for member in nodes:
            self.assert_only(member, needed)
        for state, bodies in needed.items():
            _, lines = call(node.http, "GET", f"/messages?topic={state}&channel=billing&state={state}")
            self.assertEqual(bodies_of(map(json.loads, lines.splitlines())), bodies)

    def test_a_killed_host_erases_expired_copies_and_another_host_resends_its_copies(self):
        cluster = self.site.cluster(ERASE)
        create(cluster, "invoices")
        vault = self.site.folder / "vault"
        cluster.ask("backup", f"--to={vault}")
        brief = self.site.host(f"http://{cluster.http}", ERASE, f"--forward-keep={KEPT_S}s", name="brief")
        lasting = self.site.host(f"http://{cluster.http}", ERASE, KEEP, name="lasting")
        self.publish(brief, "invoices", "expired")
        copied = self.publish(lasting, "invoices", "copied")
        self.assertEqual(self.stored(brief), {"expired"})
        settle(cluster, "invoices", 4)
        ended = time.monotonic() + longest_stay(KEPT_S) + REPORT_EVERY_S
        sleep_until(ended)
        brief.kill()
        brief.restart()
        sleep_until(ended + DEADLINE_S)
        self.assert_only(cluster, [])
        self.assert_only(brief, [])
        self.assert_only(lasting, ["copied"])
        cluster.restore(vault)
        self.assertEqual(settle(cluster, "invoices"), copied)

    def test_headers_and_failure_reasons_go_and_stay_with_their_messages(self):
        node = self.site.cluster(ERASE)
        create(node, "invoices")
        self.publish(node, "invoices", "dead", **{"header.payer": self.marker("header of dead")})
        settle(node, "invoices", action="bury", reason=self.marker("reason of dead"))
        needed = set(self.markers)
        self.publish(node, "invoices", "paid", **{"header.payer": self.marker("header")})
        settle(node, "invoices", action="retry", delay="1s", reason=self.marker("reason"))
        # A stop writes the reasons into a checkpoint too.
        node.process.stop()
        node.restart()
        self.assertEqual(self.stored(node), set(self.markers))
        settle(node, "invoices")
        time.sleep(DEADLINE_S)
        self.assert_only(node, needed)
        self.assertIn(self.marker("reason of dead"), node.ask("dead", "list", "invoices", "billing", "--json").stdout)
        node.ask("dead", "redrive", "invoices", "billing")
        for message in receive(node, "invoices", 2):
            self.assertEqual(message["headers"], {"payer": self.marker("header of dead")})

    def test_a_failure_reason_goes_although_it_was_logged_behind_a_kept_message(self):
        kept_s = 100
        node = self.site.cluster(ERASE)
        create(node, "invoices", f"keep={kept_s}s")
        self.publish(node, "invoices", "paid", [0])
        time.sleep(kept_s / 4)
        self.publish(node, "invoices", "deferred", [0], defer=3_000_000)
        settle(node, "invoices", 1, action="retry", delay="1s", reason=self.marker("reason"))
        self.assertEqual(self.stored(node), set(self.markers))
        settle(node, "invoices", 1)
        time.sleep(longest_stay(kept_s) + DEADLINE_S)
        self.assert_only(node, ["deferred"])

    def test_a_rare_kept_message_goes_while_the_next_one_is_kept(self):
        kept_s = 110
        node = self.site.cluster(ERASE)
        self.pay(node, f"keep={kept_s}s")
        paid = time.monotonic()
        sleep_until(paid + kept_s - 10)
        self.assertEqual(len(node.rows("peek", "invoices")), 2)
        kept = self.publish(node, "invoices", "kept")
        settle(node, "invoices")
        sleep_until(paid + longest_stay(kept_s) + DEADLINE_S)
        self.assert_only(node, ["kept"])
        self.assertEqual(bodies_of(node.rows("peek", "invoices")), kept)

    def test_a_blob_file_that_is_shared_with_a_backlog(self):
        node = self.site.cluster(ERASE)
        create(node, "invoices")
        create(node, "backlog")
        self.publish(node, "invoices", "paid")
        waiting = self.publish(node, "backlog", "waiting", [50_000] * 50)
        # A start flushes the write-ahead log.
        node.kill()
        node.restart()
        blobs = [self.cases_in(content) for name, content in files(node) if name.endswith(".blob")]
        self.assertIn({"paid", "waiting"}, blobs)
        settle(node, "invoices")
        time.sleep(DEADLINE_S)
        self.assert_only(node, ["waiting"])
        self.assertEqual(settle(node, "backlog", len(waiting)), waiting)

    def test_frequent_restarts_delay_nothing(self):
        node = self.site.cluster(ERASE)
        create(node, "invoices")
        dead = self.publish(node, "invoices", "dead")
        settle(node, "invoices", action="bury")
        self.pay(node)
        paid = time.monotonic()
        for seconds in range(0, DEADLINE_S, 6):
            sleep_until(paid + seconds)
            node.kill()
            node.restart()
        sleep_until(paid + DEADLINE_S)
        self.assert_only(node, ["dead"])
        self.assertEqual(bodies_of(node.rows("dead", "list", "invoices", "billing")), dead)

    def test_without_the_flag_nothing_is_written_or_promised(self):
        def has_sweep():
            # The event's kind, its length, and the count of ended messages.
            event = struct.pack("<B3xIQ", 40, 8, 2)
            return any(event in content for _, content in files(node))

        node = self.site.cluster()
        self.pay(node)
        time.sleep(DEADLINE_S)
        self.assertFalse(has_sweep())
        self.assert_only(node, ["paid"])
        self.assertEqual(rewrites(node), 0)
        self.assertFalse((node.data / "erased.json").exists())
        self.assertNotIn("erased_within_seconds", get_json(node.http, "/api/v1/topic?topic=invoices"))
        node.kill()
        node.serve(ERASE)
        until_equal(has_sweep, True)
