"""The processes of the test: the cluster, the producers' hosts, and the consumers."""

import base64
import json
import subprocess
import sys
from pathlib import Path

from harness.checks import check
from harness.http_client import answers, call, get_json
from harness.nodes import Node, StockServer, seed_flags, start_nodes
from harness.ports import port_of
from harness.processes import PATIENCE_S, Server
from harness.waiting import wait_for

from invoices import TOPIC, invoice_at
from judge import Published
from link import Link

HERE = Path(__file__).resolve().parent


def run_command(*command):
    return subprocess.run([str(part) for part in command], capture_output=True, text=True, timeout=PATIENCE_S)


def output_of(*command):
    """Fails unless the command exits with 0."""
    done = run_command(*command)
    check(done.returncode == 0, f"{' '.join(done.args)} exited with {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout


def whole_lines(path):
    """Without a last line that is still being written."""
    return path.read_text().split("\n")[:-1] if path.exists() else []


def post(http, path):
    status, answer = call(http, "POST", path)
    check(status == 200, f"POST {http}{path}: {status} {answer}")


def backlogs(nsqd_http):
    """How many messages each channel of the topic has still to get finished."""
    (topic,) = get_json(nsqd_http, f"/stats?format=json&topic={TOPIC}")["topics"]
    return [
        topic["depth"] + channel["depth"] + channel["in_flight_count"] + channel["deferred_count"]
        for channel in topic["channels"]
    ]


class Cluster:
    def __init__(self, binary, folder):
        self.binary = binary
        self.folder = folder
        self.nodes = start_nodes(binary, folder, 3)
        self.lookups = [node.lookup_http for node in self.nodes]
        self.server_flag = f"--server={','.join(node.http for node in self.nodes)}"

    def command(self, *arguments):
        return output_of(self.binary, *arguments, self.server_flag)

    def status(self):
        # The exit code only says whether all is well.
        return json.loads(run_command(self.binary, "status", "--json", self.server_flag).stdout)

    def leader(self):
        """The node that leads the topic, if there is one."""
        status = self.status()
        leader = next(topic["leader"] for topic in status["topics"] if topic["name"] == TOPIC)
        ports = [node["http_port"] for node in status["nodes"] if node["id"] == leader]
        return next((node for node in self.nodes if port_of(node.http) in ports), None)

    def restart(self, node):
        node.start(seed_flags(self.nodes))
        node.until_serving()

    def stored_bodies(self):
        """One body for each kept message of the topic, in the order of the ids."""
        export = self.folder / "export"
        self.command("export", TOPIC, "--to", export)
        records = [json.loads(line) for path in sorted(export.glob("*.jsonl")) for line in whole_lines(path)]
        return [base64.b64decode(record["body"]).decode() for record in records if "body" in record]


class Host:
    """A producer, and beside it first a stock nsqd and later a forwarding node, on the same ports."""

    def __init__(self, number, options, folder, lookupd, cluster):
        self.number = number
        self.name = f"host{number}"
        self.folder = folder
        self.node = Node(options.binary, folder, f"{self.name}-forwarding")
        self.link = Link([node.http for node in cluster.nodes])
        self.journal = folder / f"{self.name}.journal"
        self.producer = None
        nsqd_data = folder / f"{self.name}-nsqd"
        nsqd_data.mkdir()
        self.nsqd_command = [
            options.stock / "nsqd",
            f"--data-path={nsqd_data}",
            "--broadcast-address=127.0.0.1",
            f"--lookupd-tcp-address={lookupd.tcp}",
        ]
        self.nsqd = None

    def start_nsqd(self):
        name = f"{self.name}-nsqd"
        ports = [f"--tcp-address={self.node.tcp}", f"--http-address={self.node.http}"]
        self.nsqd = Server(name, [*self.nsqd_command, *ports], self.folder / f"{name}.log")
        wait_for(f"{name} to serve", lambda: answers(self.node.http, "/ping"))

    def restart_nsqd_on_other_ports(self):
        self.nsqd = StockServer(self.nsqd.name, self.nsqd_command, self.nsqd.log)

    def start_producer(self):
        name = f"{self.name}-producer"
        command = [sys.executable, HERE / "producer.py", self.number, self.node.tcp, self.journal]
        self.producer = Server(name, command, self.folder / f"{name}.log")

    def start_forwarding(self):
        self.node.start(["--forward-to", ",".join(f"http://{address}" for address in self.link.addresses)])
        self.node.until_serving()

    def node_check(self):
        (node,) = get_json(self.node.http, "/cluster/status")["nodes"]
        return run_command(self.node.binary, "node", "check", node["id"], f"--server={self.node.http}")

    def next_position(self):
        """The first position that the producer has not tried to publish."""
        lines = whole_lines(self.journal)
        return int(lines[-1].split()[1]) + 1 if lines else 0

    def published(self, since=0):
        """The bodies that the producer first sent at this position or later."""
        found = {}
        for line in whole_lines(self.journal):
            event, position = line.split()
            invoice = invoice_at(self.number, int(position))
            record = found.setdefault(invoice, Published(invoice))
            if event == "sent":
                record.times_sent += 1
            else:
                record.is_acknowledged = True
        return [record for record in found.values() if record.invoice.position >= since]


class Billing:
    """Two pynsq consumers, which share a channel and a file."""

    channel = "billing"

    def __init__(self, folder):
        self.folder = folder
        self.file = folder / "billing.txt"
        self.processes = [None, None]

    def restart(self, lookups):
        """One consumer after the other."""
        for index, process in enumerate(self.processes):
            if process:
                process.stop()
            command = [sys.executable, HERE / "consumer.py", self.channel, self.file, *lookups]
            self.processes[index] = Server(f"billing{index}", command, self.folder / f"billing{index}.log")

    def bodies(self):
        return whole_lines(self.file)


class Archive:
    """nsq_to_file, which is built on go-nsq."""

    channel = "archive"

    def __init__(self, options, folder):
        self.program = options.stock / "nsq_to_file"
        self.files = folder / "archive"
        self.log = folder / "archive.log"
        self.process = None

    def restart(self, lookups):
        if self.process:
            self.process.stop()
        command = [
            self.program,
            f"--topic={TOPIC}",
            f"--channel={self.channel}",
            f"--output-dir={self.files}",
            "--sync-interval=200ms",
            "--consumer-opt=lookupd_poll_interval,500ms",
            "--consumer-opt=msg_timeout,5s",
            *(f"--lookupd-http-address={lookup}" for lookup in lookups),
        ]
        self.process = Server("archive", command, self.log)

    def bodies(self):
        return [line for path in sorted(self.files.glob("*.log")) for line in whole_lines(path)]
