"""The whole move under traffic: the steps of docs/migrate.md, then three failures, then the verdict."""

import re
import signal
import time

from harness.checks import check
from harness.nodes import StockServer
from harness.waiting import until, wait_for

import judge
from invoices import CYCLE, DRAFT, TOPIC
from machines import Archive, Billing, Cluster, Host, backlogs, post

KEYS = ["dedup_key=einvoice", "order_key=einvoice:buyer", "dedup_conflict=store", "missing_key=store"]
# Each host gets OKs for at least so many new invoices in each phase.
PHASE_INVOICES = 2 * CYCLE
# The exit code of `node check` for a node that must not be stopped.
MUST_STAY = 3


def check_none(faults, what):
    check(not faults, f"{len(faults)} invoices are {what}, such as {faults[:3]}")


def stop(process):
    code = process.stop()
    check(code == 0, f"{process.name} exited with {code} after SIGTERM")


def wait_for_oks(host, since):
    def has_enough():
        count = sum(one.is_acknowledged for one in host.published(since))
        return count >= PHASE_INVOICES or f"{count} of {PHASE_INVOICES}"

    until(has_enough, f"new OKs for the producer of {host.name}")


def wait_for_arrival(consumer, published):
    def has_all():
        lost = judge.lost(published, consumer.bodies())
        return not lost or f"{len(lost)} missing, such as {lost[:3]}"

    until(has_all, f"acknowledged invoices at the channel {consumer.channel}")


def may_retire(host):
    checked = host.node_check()
    return checked.returncode == 0 or f"exit code {checked.returncode}: {checked.stdout}{checked.stderr}"


class Move:
    def __init__(self, options, folder):
        self.started = time.monotonic()
        self.cluster = Cluster(options.binary, folder)
        self.lookupd = StockServer("nsqlookupd", [options.stock / "nsqlookupd"], folder / "nsqlookupd.log")
        self.hosts = [Host(number, options, folder, self.lookupd, self.cluster) for number in range(3)]
        self.billing = Billing(folder)
        self.archive = Archive(options, folder)
        self.consumers = [self.billing, self.archive]
        # Of each host, the first position that it sent after the keys were turned on.
        self.switch = {}

    def run(self):
        self.start_stock_nsq()
        self.move_consumers()
        for host in self.hosts:
            self.replace_nsqd(host)
        self.stop_stock_nsq()
        self.turn_on_keys()
        self.cut_off(self.hosts[0])
        self.kill_host(self.hosts[1])
        self.kill_leader()
        self.stop_producers()
        self.check_invoices()

    def traffic(self, phase, cut_off=None):
        """Waits until every producer has got new OKs, and each channel has all invoices of the connected hosts."""
        starts = {host: host.next_position() for host in self.hosts}
        for host, start in starts.items():
            wait_for_oks(host, start)
        published = [one for host in self.hosts if host is not cut_off for one in host.published()]
        for consumer in self.consumers:
            wait_for_arrival(consumer, published)
        positions = [host.next_position() for host in self.hosts]
        print(f"{time.monotonic() - self.started:5.1f} s  {phase}: publishes so far {positions}", flush=True)

    def for_each_channel(self, action, http):
        for consumer in self.consumers:
            post(http, f"/channel/{action}?topic={TOPIC}&channel={consumer.channel}")

    def create_channels(self, http):
        post(http, f"/topic/create?topic={TOPIC}")
        self.for_each_channel("create", http)

    def restart_consumers(self, lookups):
        for consumer in self.consumers:
            consumer.restart(lookups)

    def start_stock_nsq(self):
        for host in self.hosts:
            host.start_nsqd()
            self.create_channels(host.node.http)
            host.start_producer()
        self.restart_consumers([self.lookupd.http])
        self.traffic("stock NSQ")

    def move_consumers(self):
        self.create_channels(self.cluster.nodes[0].http)
        self.restart_consumers([self.lookupd.http, *self.cluster.lookups])
        self.traffic("consumers ask both lookup services")

    def replace_nsqd(self, host):
        # The pause is no step of the move. It makes certain that the nsqd stops with a backlog.
        self.for_each_channel("pause", host.node.http)
        wait_for(f"a backlog at {host.nsqd.name}", lambda: min(backlogs(host.node.http)) >= CYCLE)
        stop(host.nsqd)
        host.start_forwarding()
        host.restart_nsqd_on_other_ports()
        self.for_each_channel("unpause", host.nsqd.http)
        self.traffic(f"{host.name} forwards")

    def stop_stock_nsq(self):
        for host in self.hosts:
            wait_for(f"{host.nsqd.name} to drain", lambda host=host: not any(backlogs(host.nsqd.http)))
            stop(host.nsqd)
        stop(self.lookupd)
        self.restart_consumers(self.cluster.lookups)
        self.traffic("stock NSQ is gone")

    def turn_on_keys(self):
        # `keep` lets the test read afterwards what was stored.
        self.cluster.command("topic", "set", TOPIC, "keep=1h")
        self.cluster.command("topic", "set", TOPIC, *KEYS)
        self.cluster.command("channel", "set", TOPIC, self.billing.channel, "order=on", "max_attempts=8")
        self.switch = {host: host.next_position() for host in self.hosts}
        self.traffic("keys and order are on")

    def build_backlog(self, host):
        """Cuts the link so that the host must repeat a request which the cluster has stored.

        That request has an invoice without a number, so no dedup key can hide a second copy.
        """
        host.link.cut_before_answer_to(DRAFT.encode())
        wait_for(f"the link of {host.name} to lose an answer", lambda: host.link.is_cut)
        self.traffic(f"{host.name} is cut off", cut_off=host)
        checked = host.node_check()
        check(checked.returncode == MUST_STAY, f"{host.name} has a backlog, but `node check` gives {checked}")

    def cut_off(self, host):
        self.build_backlog(host)
        host.link.heal()
        self.traffic(f"{host.name} is connected again")

    def kill_host(self, host):
        """First while the node forwards, then while it has the only copy of many invoices."""
        host.node.process.stop(signal.SIGKILL)
        host.start_forwarding()
        self.traffic(f"{host.name} was killed")
        self.build_backlog(host)
        host.node.process.stop(signal.SIGKILL)
        host.link.heal()
        host.start_forwarding()
        self.traffic(f"{host.name} was killed with its backlog")

    def kill_leader(self):
        leader = wait_for(f"a leader of {TOPIC}", self.cluster.leader)
        leader.process.stop(signal.SIGKILL)
        self.traffic(f"the leader {leader.name} is dead")
        self.cluster.restart(leader)
        self.traffic(f"{leader.name} is back")

    def stop_producers(self):
        for host in self.hosts:
            stop(host.producer)
        for host in self.hosts:
            until(lambda host=host: may_retire(host), f"`node check` at {host.name}")

    def published(self):
        return [one for host in self.hosts for one in host.published()]

    def check_invoices(self):
        # The log is read first: `node check` has promised that the cluster has everything already.
        stored = self.cluster.stored_bodies()
        published = self.published()
        since_switch = [one for host in self.hosts for one in host.published(self.switch[host])]
        check_none(judge.unknown(published, stored), "in the log, but were never published")
        check_none(judge.lost(since_switch, stored), "missing in the log")
        check_none(judge.doubled(since_switch, stored), "stored too often")
        check_none(judge.overtaken(since_switch, stored), "stored out of order")
        for consumer in self.consumers:
            wait_for_arrival(consumer, published)
            check_none(judge.unknown(published, consumer.bodies()), f"at {consumer.channel}, but were never published")
        check_none(judge.overtaken(since_switch, self.billing.bodies()), "billed out of order")
        key_faults = judge.count_key_faults(since_switch)
        self.wait_for_key_faults(key_faults)
        print(f"{len(published)} invoices, {len(since_switch)} of them since the switch, with {key_faults} key faults")

    def wait_for_key_faults(self, expected):
        """The figures of `status` are a few seconds old. Invoices that were under way at the switch can add faults."""

        def shows_all():
            texts = [problem["text"] for problem in self.cluster.status()["details"] if problem["code"] == "key_faults"]
            count = re.search(r"has stored ([\d,]+) messages", " ".join(texts))
            if count and int(count[1].replace(",", "")) >= expected:
                return True
            return texts

        until(shows_all, f"{expected} or more key faults in `status`")
