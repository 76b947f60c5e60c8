"""Ports that neither the kernel nor another test gives to anybody else.

The ports lie outside the range that the kernel uses for port 0 and for outgoing connections. They come in blocks, and
a test owns a block while it listens on the block's last port. So a claim ends with its process, however that ends.
tests/node/src/ports.rs follows the same rules.

`python3 -m harness.ports NODES` prints a base port, and holds the claim until its standard input ends.
"""

import random
import socket
import sys
from pathlib import Path

from harness.checks import Failed

# tests/releases has fixed ports above these.
PORTS = range(10_000, 24_000)
BLOCK_SIZE = 30
# From one node's block to the next node's, as `nsquorum up` counts. Three blocks fit into that distance.
NODE_DISTANCE = 100
# Where `nsquorum up` puts a node's ports in its block.
OFFSETS = {"tcp": 0, "http": 1, "https": 2, "lookup-tcp": 10, "lookup-http": 11, "peer": 20}
EVERY_ADDRESS = "0.0.0.0"
KERNEL_RANGE = Path("/proc/sys/net/ipv4/ip_local_port_range")


def usable_bases(nodes):
    lowest, highest = map(int, KERNEL_RANGE.read_text().split())
    bases = []
    for hundred in PORTS[::NODE_DISTANCE]:
        end = hundred + nodes * NODE_DISTANCE
        if end <= PORTS.stop and (end <= lowest or hundred > highest):
            bases += [hundred, hundred + BLOCK_SIZE, hundred + 2 * BLOCK_SIZE]
    return bases


def check_unused(host: str, port: int) -> None:
    """Raises OSError if something listens there.

    The probe must not listen: a child that another thread starts holds a copy of it for a moment.
    """
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        probe.bind((host, port))


def claim_block(first):
    """Returns the socket that holds the claim. Raises OSError if another test or program uses the block."""
    claim = socket.create_server(("127.0.0.1", first + BLOCK_SIZE - 1))
    try:
        for port in range(first, first + BLOCK_SIZE - 1):
            check_unused(EVERY_ADDRESS, port)
    except OSError:
        claim.close()
        raise
    return claim


class Ports:
    """One block of ports for each node. Keep the object for as long as the ports are used."""

    def __init__(self, nodes=1):
        self.claims = []
        bases = usable_bases(nodes)
        # A late client of an earlier test then seldom reaches the next test's node.
        random.SystemRandom().shuffle(bases)
        for base in bases:
            try:
                for node in range(nodes):
                    self.claims.append(claim_block(base + node * NODE_DISTANCE))
            except OSError:
                self.close()
                continue
            self.base = base
            return
        raise Failed(
            f"no free ports for {nodes} nodes from {PORTS[0]} to {PORTS[-1]}. "
            f"If {KERNEL_RANGE} includes them, set it to Linux's default, 32768 60999."
        )

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        while self.claims:
            self.claims.pop().close()

    def port(self, kind="tcp", node=0):
        return self.base + node * NODE_DISTANCE + OFFSETS[kind]

    def address(self, kind="tcp", node=0):
        return f"127.0.0.1:{self.port(kind, node)}"


def port_of(address):
    return int(address.rpartition(":")[2])


if __name__ == "__main__":
    with Ports(int(sys.argv[1])) as ports:
        print(ports.base, flush=True)
        sys.stdin.read()
