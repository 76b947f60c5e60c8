"""Starting stock nsqd and nsquorum with the same flags, on ports that the kernel chooses."""

import json
import pathlib
from dataclasses import dataclass

from harness.nodes import Node, StockServer, seed_flags
from harness.ports import port_of
from harness.waiting import wait_for


@dataclass
class Subject:
    """One side of a comparison."""

    name: str
    server: Node | StockServer
    log: pathlib.Path
    data: pathlib.Path
    tcp_port: int
    http_port: int
    # Only with a certificate.
    https_port: int | None = None

    def own_values(self):
        """What only this server has, and what it is called in a comparison."""
        return [
            (str(self.data), "<data>"),
            (f"127.0.0.1:{self.tcp_port}", "<tcp address>"),
            (f"127.0.0.1:{self.http_port}", "<http address>"),
            (str(self.tcp_port), "11111"),
            (str(self.http_port), "22222"),
            *([(str(self.https_port), "33333")] if self.https_port else []),
        ]

    def stop(self):
        return self.server.stop()


class ComparedNode(Node):
    """A node with exactly the address flags of stock nsqd, because /config shows them, defaults included.

    The kernel's ports also suit `own_values` better: a round port such as 10000 occurs in answers as another number.
    """

    def __init__(self, binary, folder, name):
        super().__init__(binary, folder, name)
        self.ports_file = folder / f"{name}.ports"

    def arguments(self, flags=()):
        addresses = ["--tcp-address=127.0.0.1:0", "--http-address=127.0.0.1:0", "--broadcast-address=127.0.0.1"]
        no_lookup = ["--lookup-tcp-address=", "--lookup-http-address="]
        return ["serve", f"--data-path={self.data}", f"--ports-file={self.ports_file}", *addresses, *no_lookup, *flags]

    def subject(self):
        """Waits until the node serves."""
        wait_for(f"{self.name} to serve", self.ports_file.exists)
        found = json.loads(self.ports_file.read_text())
        ports = [port_of(found[kind]) for kind in ("tcp", "http", "https") if found[kind]]
        return Subject(self.name, self, self.log, self.data, *ports)


def start_stock(programs, directory, flags):
    data = directory / "stock"
    data.mkdir()
    command = [f"{programs}/nsqd", f"--data-path={data}", "--broadcast-address=127.0.0.1", *flags]
    nsqd = StockServer("stock nsqd", command, directory / "stock.log", cwd=data)
    addresses = [nsqd.tcp, nsqd.http]
    if any(flag.startswith("--tls-cert") for flag in flags):
        addresses.append(nsqd.listening("HTTPS"))
    return Subject("nsqd", nsqd, nsqd.log, data, *map(port_of, addresses))


def start_nodes(binary, directory, flags, count):
    """A node alone, or a cluster of `count`."""
    nodes = [ComparedNode(binary, directory, f"node{number}") for number in range(count)]
    for node in nodes:
        cluster = [*seed_flags(nodes), f"--peer-address={node.peer}"] if count > 1 else []
        node.start([*cluster, *flags], cwd=node.data)
    return [node.subject() for node in nodes]
