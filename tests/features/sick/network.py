"""Each node has a network namespace. The scene's own namespace routes between them, and holds the clients."""

import ctypes
import json
import subprocess
import sys
from pathlib import Path

from harness.processes import Server
from harness.waiting import wait_for

SUBNET = "10.77.0.0/16"
# A tmpfs that only this scene sees. `ip netns` keeps its names there.
PRIVATE_MEMORY = Path("/run")
CLONE_NEWNS = 0x00020000
CLONE_NEWNET = 0x40000000


def run(command):
    return subprocess.check_output(command.split(), text=True)


def become_router():
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET | CLONE_NEWNS) != 0:
        raise OSError(ctypes.get_errno(), "cannot make namespaces")
    run("mount --make-rprivate /")
    run(f"mount -t tmpfs tmpfs {PRIVATE_MEMORY}")
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    run("nft add table ip faults")
    run("nft add chain ip faults peers { type filter hook forward priority 0 ; }")


class Link:
    """A node's namespace, and its link to the router. The router's end is named like the namespace."""

    def __init__(self, name, number):
        self.name = name
        self.address = f"10.77.{number}.2"
        self.inside = f"ip netns exec {name}"
        router = f"10.77.{number}.1"
        run(f"ip netns add {name}")
        run(f"ip link add name {name} up type veth peer name eth0 netns {name}")
        run(f"ip address add {router}/24 dev {name}")
        run(f"{self.inside} ip address add {self.address}/24 dev eth0")
        run(f"{self.inside} ip link set lo up")
        run(f"{self.inside} ip link set eth0 up")
        run(f"{self.inside} ip route add {SUBNET} via {router}")

    def narrow(self, megabits):
        """Limits each direction, for peers and clients together."""
        self.set_queue(f"tbf rate {megabits}mbit burst {max(8, megabits)}k latency 100ms")

    def widen(self):
        self.set_queue("pfifo")

    def set_queue(self, discipline):
        run(f"tc qdisc replace dev {self.name} root {discipline}")
        run(f"{self.inside} tc qdisc replace dev eth0 root {discipline}")

    def sent_bytes(self):
        [device] = json.loads(run(f"{self.inside} ip -json -stats link show eth0"))
        return device["stats64"]["tx"]["bytes"]


def drop(match):
    """Silently drops the packets between nodes that match this expression of nftables."""
    run(f"nft add rule ip faults peers {match} drop")


def drop_large_packets(link):
    drop(f"ip saddr {link.address} meta length > 1450")
    drop(f"ip daddr {link.address} meta length > 1450")


def cut(one, other):
    drop(f"ip saddr {one.address} ip daddr {other.address}")
    drop(f"ip saddr {other.address} ip daddr {one.address}")


def drop_nothing():
    run("nft flush chain ip faults peers")


def delay(links, one_way_s, log):
    """Routes all packets between nodes through delay_line.py, because some kernels lack netem."""
    run("ip tuntap add dev delay mode tun")
    run("ip link set dev delay txqueuelen 10000 up")
    # A delayed packet comes from another device than the one that leads to its sender.
    for device in ("all", "delay"):
        Path(f"/proc/sys/net/ipv4/conf/{device}/rp_filter").write_text("0")
    command = [sys.executable, Path(__file__).with_name("delay_line.py"), "delay", one_way_s]
    relay = Server("the delay line", command, log)
    wait_for("the delay line", lambda: "attached" in relay.text())
    run(f"ip route add {SUBNET} dev delay table 100")
    for link in links:
        run(f"ip rule add iif {link.name} table 100")
