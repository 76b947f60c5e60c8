"""Machines, each a network namespace with the default ports free. They reach each other, and nothing else."""

import contextlib
import ctypes
import http.client
import os
import shlex
import socket
import ssl
import subprocess
from pathlib import Path

from harness import nsq_tcp
from harness.processes import PATIENCE_S, Server
from harness.waiting import until

from fixture import BINARY, Answer, NodesTest

CLONE_NEWNET = 0x40000000
LOOPBACK = "127.0.0.1"
OWN_NETWORK = "/proc/thread-self/ns/net"
TCP, HTTP, HTTPS, LOOKUP_TCP, LOOKUP_HTTP, PEER = 4150, 4151, 4152, 4160, 4161, 4170
# None of these concerns access.
SMALL_NODE = "--worker-threads=1 --disk-refuse-publishes-below=64MiB --disk-refuse-all-below=32MiB"
LIBC = ctypes.CDLL(None, use_errno=True)


def ip(arguments):
    subprocess.run(["ip", *arguments.split()], check=True)


def system_call(function, *arguments):
    if function(*arguments) != 0:
        raise OSError(ctypes.get_errno(), function.__name__)


@contextlib.contextmanager
def returning_to_this_network():
    with open(OWN_NETWORK) as home:
        try:
            yield
        finally:
            system_call(LIBC.setns, home.fileno(), CLONE_NEWNET)


class Machine:
    def __init__(self, address):
        self.address = address
        with returning_to_this_network():
            system_call(LIBC.unshare, CLONE_NEWNET)
            self.network = os.open(OWN_NETWORK, os.O_RDONLY)
            ip("link set lo up")

    @contextlib.contextmanager
    def entered(self):
        """The sockets, processes and threads that this thread makes meanwhile belong to the machine."""
        with returning_to_this_network():
            system_call(LIBC.setns, self.network, CLONE_NEWNET)
            yield

    def open_ports(self):
        """The ports on which it listens at another address than 127.0.0.1."""
        with self.entered():
            lines = subprocess.check_output(["ss", "-Hltn"], text=True).splitlines()
        addresses = [line.split()[3].rpartition(":") for line in lines]
        return {int(port) for host, _, port in addresses if host != LOOPBACK}

    def connect(self, host, port):
        with self.entered():
            return socket.create_connection((host, port), PATIENCE_S)

    def request(self, host, line, body=b"", port=HTTP, token=None, authority=None):
        """`line` is a method and a path. With `authority`, the file of a certificate, the request uses TLS."""
        address = f"{host}:{port}"
        if authority:
            context = ssl.create_default_context(cafile=authority)
            connection = http.client.HTTPSConnection(address, timeout=PATIENCE_S, context=context)
        else:
            connection = http.client.HTTPConnection(address, timeout=PATIENCE_S)
        with self.entered(), contextlib.closing(connection):
            connection.request(*line.split(), body, {"Authorization": f"Bearer {token}"} if token else {})
            response = connection.getresponse()
            return Answer(response.status, response.read().decode(errors="replace"))


class TcpClient(nsq_tcp.Client):
    """The harness's client between two machines."""

    def __init__(self, source, host, port=TCP, magic=b"  V2"):
        self.socket = source.connect(host, port)
        self.buffer = b""
        self.send(magic)


class MachinesTest(NodesTest):
    def setUp(self):
        probe = "ip link add one type veth peer name other"
        if subprocess.run(f"unshare --net {probe}", shell=True, capture_output=True).returncode != 0:
            print(f"\nNOT RUN: {self.id()}: needs kernel feature network-namespaces, as root, and iproute2", flush=True)
            self.skipTest("no network namespaces")
        super().setUp()
        self.router = Machine(None)
        self.addCleanup(os.close, self.router.network)
        with self.router.entered():
            Path("/proc/sys/net/ipv4/ip_forward").write_text("1")

    def machine(self, number):
        machine = Machine(f"10.77.{number}.2")
        self.addCleanup(os.close, machine.network)
        with self.router.entered():
            ip(f"link add to{number} up type veth peer name eth0 netns /proc/{os.getpid()}/fd/{machine.network}")
            ip(f"address add 10.77.{number}.1/24 dev to{number}")
        with machine.entered():
            ip(f"address add {machine.address}/24 dev eth0")
            ip("link set eth0 up")
            ip(f"route add 10.77.0.0/16 via 10.77.{number}.1")
        return machine

    def write_certificate_for(self, machines):
        """cert.pem, which signs itself, and key.pem."""
        request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -addext basicConstraints=CA:FALSE"
        addresses = ",".join(f"IP:{machine.address}" for machine in machines)
        names = f"-subj /CN=queue -addext subjectAltName={addresses} -out cert.pem -keyout key.pem"
        subprocess.run(["openssl", *request.split(), *names.split()], cwd=self.folder, check=True, capture_output=True)

    def launch(self, machine, arguments, binary=BINARY, variables=None):
        """Does not wait. The program runs in a folder of its machine, so the test's files are in `..`."""
        folder = self.folder / machine.address
        folder.mkdir(exist_ok=True)
        options = {"cwd": folder, "env": self.options["env"] | (variables or {})}
        with machine.entered():
            command = [binary, *shlex.split(arguments)]
            return self.kill_at_end(Server(machine.address, command, f"{folder}.log", **options))

    def until_ready(self, machine, line="GET /ready", port=HTTP):
        def is_ready():
            with contextlib.suppress(ConnectionError):
                return machine.request(LOOPBACK, line, port=port).status == 200

        until(is_ready, f"{machine.address} is ready")

    def serve(self, machine, flags=""):
        node = self.launch(machine, f"serve {SMALL_NODE} {flags}")
        self.until_ready(machine)
        return node

    def run_at(self, machine, arguments, **options):
        with machine.entered():
            return self.nsquorum(arguments, **options)
