"""A client for the measurements that need no load generator."""

import os
import socket
import struct
from pathlib import Path

from cluster import Cluster, Failure, connect

BODY_BYTES = 1000
FRAME_ERROR = 1
FRAME_MESSAGE = 2


class Connection:
    """Speaks as much of NSQ's protocol as the measurements need."""

    def __init__(self, cluster: Cluster) -> None:
        self.socket = connect(cluster.addresses[0])
        self.socket.settimeout(60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        self.socket.sendall(b"  V2")

    def frame(self) -> bytes:
        """The next frame that is no heartbeat, without its size and type."""
        while True:
            size, kind = struct.unpack(">II", self.input.read(8))
            content = self.input.read(size - 4)
            if kind == FRAME_ERROR:
                raise Failure(f"a node answers {content!r}")
            if kind == FRAME_MESSAGE or content != b"_heartbeat_":
                return content
            self.socket.sendall(b"NOP\n")

    def ask(self, command: bytes) -> None:
        self.socket.sendall(command)
        self.frame()


def sized(body: bytes) -> bytes:
    return struct.pack(">I", len(body)) + body


def publish_command(topic: str) -> bytes:
    return f"PUB {topic}\n".encode() + sized(os.urandom(BODY_BYTES))


def resident_mib(host: Cluster) -> float:
    pages = int(Path(f"/proc/{host.only_process().pid}/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGESIZE") / (1 << 20)
