"""The ways to start a forwarding node: by flags, by a file alone, and under the name nsqd."""

import pathlib
import re
import signal
import socket
import subprocess
import sys

from harness import nsq_tcp
from harness.nodes import StockServer
from harness.ports import port_of
from harness.processes import Server
from harness.waiting import wait_for

from fixture import BINARY, ENVIRONMENT, ONE_DISK, SharedNodesTest, nsquorum, numbered, until_equal

WITH_PRIVATE_NETWORK = [sys.executable, "-B", pathlib.Path(__file__).with_name("with_private_network.py")]
LISTENING = "0A"


def listeners_beside(process):
    """All addresses on which something listens in the network of this process."""
    found = []
    for table, family in (("tcp", socket.AF_INET), ("tcp6", socket.AF_INET6)):
        path = pathlib.Path(f"/proc/{process.pid}/net/{table}")
        rows = path.read_text().splitlines()[1:] if path.exists() else []
        for _, address, _, state, *_ in map(str.split, rows):
            words, port = address.split(":")
            packed = b"".join(int(word, 16).to_bytes(4, sys.byteorder) for word in re.findall(".{8}", words))
            if state == LISTENING:
                found.append(f"{socket.inet_ntop(family, packed)}:{int(port, 16)}")
    return sorted(found)


class Starting(SharedNodesTest):
    def nsqd(self):
        link = self.site.folder / "nsqd"
        link.symlink_to(BINARY)
        return link

    def test_by_default_it_listens_only_for_producers_of_its_machine(self):
        if subprocess.run(WITH_PRIVATE_NETWORK, capture_output=True).returncode != 0:
            print("\nNOT RUN: the default addresses of a forwarding node: needs kernel feature network-namespaces")
            self.skipTest("no private network")
        for name, program in {"serve": [BINARY, "serve"], "as-nsqd": [self.nsqd()]}.items():
            with self.subTest(name):
                data = self.site.folder / name
                data.mkdir()
                command = [*WITH_PRIVATE_NETWORK, *program, f"--data-path={data}", f"--forward-to={self.link.url}"]
                host = Server(name, command, self.site.folder / f"{name}.log", env=ENVIRONMENT)
                self.addCleanup(host.stop, signal.SIGKILL)
                wait_for("the node to serve", lambda host=host: "serving" in host.text())
                self.assertEqual(listeners_beside(host), ["127.0.0.1:4150", "127.0.0.1:4151"])

    def test_under_the_name_nsqd_it_takes_the_usual_arguments(self):
        lookupd = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        data = self.site.folder / "data"
        data.mkdir()
        command = [
            self.nsqd(),
            *("-data-path", data),
            "-mem-queue-size=0",
            "--sync-every=1",
            "--broadcast-address=127.0.0.1",
            f"--lookupd-tcp-address=127.0.0.1:{lookupd.getsockname()[1]}",
            *("-forward-to", self.link.url),
        ]
        host = StockServer("nsqd", command, self.site.folder / "nsqd.log", env=ENVIRONMENT)
        self.addCleanup(host.stop, signal.SIGKILL)
        with nsq_tcp.Client(port_of(host.tcp)) as producer:
            for body in numbered(3):
                producer.ok(f"PUB {self.topic}".encode(), body.encode())
        until_equal(lambda: self.cluster.bodies(self.topic), numbered(3))
        self.assertEqual(host.stop(), 0)
        self.assertRegex(host.text().splitlines()[0], rf"^\[nsqd\] .*{ONE_DISK}")
        self.assertIn("ignores --lookupd-tcp-address", host.text())
        # Consumers must not be sent to this node.
        lookupd.setblocking(False)
        self.assertRaises(BlockingIOError, lookupd.accept)

    def test_the_commands_of_the_service_need_only_the_file(self):
        host = self.site.node("host")
        host.data.mkdir()
        config = self.site.folder / "nsquorum.toml"
        own = f'forward_to = ["{self.link.url}"]\ntcp_address = "{host.tcp}"\nhttp_address = "{host.http}"\n'
        config.write_text(own + nsquorum("config", "example").stdout)
        nsquorum("config", "check", config)
        # What deploy/package/nsquorum.service runs, in its working directory.
        script = '"$0" serve --check --config "$1" && exec "$0" serve --config "$1"'
        service = ["sh", "-c", script, BINARY, config]
        host.process = Server("the service", service, host.log, cwd=host.data, env=ENVIRONMENT)
        host.until_serving()
        host.publish(self.topic, numbered(3))
        self.assert_stored(numbered(3), host)

    def test_the_check_before_the_start_finds_a_missing_token_file(self):
        flags = [f"--forward-to={self.link.url}", f"--forward-token-file={self.site.folder / 'missing'}"]
        refused = nsquorum(*self.site.node("host").arguments(["--check", *flags]), code=2)
        self.assertIn("--forward-token-file", refused.stderr)
