"""Nodes with the production page's settings, and with six days of finished invoices that came one by one."""

import contextlib
import json
import os
import random
import shutil
import signal
import ssl
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import invoices
from cluster import Cluster, Failure, free_addresses
from production import make_accounts, make_keys, node_settings, topic_settings
from systems import cores_of_a_node, output

ADDRESS_KINDS = ["http", "https", "lookup-tcp", "lookup-http"]
# The last release opens a store of this feature level.
HELD_LEVEL = 17
WAIT_SECONDS_MAX = 3600


@dataclass(frozen=True)
class Age:
    invoices: int
    topics: int = 1
    nodes: int = 1


def wait_until(what: str, is_reached: Callable[[], bool], pause: float = 0.2) -> None:
    end = time.monotonic() + WAIT_SECONDS_MAX
    while not is_reached():
        if time.monotonic() > end:
            raise Failure(f"waited {WAIT_SECONDS_MAX} s for {what}")
        time.sleep(pause)


def link_or_copy(source: str, target: str) -> None:
    """RocksDB never changes a table or a blob file, so copies of a store share them."""
    if source.endswith((".sst", ".blob")):
        os.link(source, target)
    else:
        shutil.copy2(source, target)


class AgedCluster:
    """Has room for three nodes, which start one by one. `kept` is the folder with their store, keys and tokens."""

    def __init__(self, cluster: Cluster, program: str, kept: Path) -> None:
        self.cluster = cluster
        self.program = program
        self.kept = kept
        self.key = f"--encryption-key-file={kept}/keys"
        self.addresses = {kind: free_addresses() for kind in ADDRESS_KINDS}
        self.addresses["tcp"] = cluster.addresses
        # A member's directory knows its address.
        self.addresses["peer"] = (kept / "peers").read_text().split()
        known = output(program, "serve", "--help")
        lines = node_settings(kept).splitlines()
        # An earlier program refuses the settings that came after it.
        lines = [line for line in lines if "--" + line.split()[0].replace("_", "-") in known]
        (cluster.folder / "nsquorum.toml").write_text("\n".join(lines))

    def server(self, node: int = 0, account: str = "ops") -> list[str]:
        address = f"--server=https://{self.addresses['https'][node]}"
        return [address, f"--tls-ca={self.kept}/ca.pem", f"--token-file={self.kept}/{account}.token"]

    def token(self, account: str) -> str:
        return (self.kept / f"{account}.token").read_text()

    def process(self, node: int) -> subprocess.Popen[bytes]:
        return self.cluster.processes[self.log(node)]

    def log(self, node: int) -> Path:
        return self.cluster.folder / f"n{node}.log"

    def copy_store(self, idle_days: int = 0) -> int:
        """Replaces all data of the stopped nodes. Returns how many nodes the kept store has."""
        count = len(list(self.kept.glob("n[0-9]")))
        for directory in self.cluster.dirs:
            shutil.rmtree(directory)
            directory.mkdir()
        for node in range(count):
            target = self.cluster.dirs[node]
            shutil.copytree(self.kept / f"n{node}", target, dirs_exist_ok=True, copy_function=link_or_copy)
        add_invoices(self.cluster.dirs[:count], self.kept, 0, idle_days)
        os.sync()
        return count

    def start(self, node: int, *flags: str) -> None:
        command = [self.program, "serve", f"--config={self.cluster.folder}/nsquorum.toml", *flags]
        command += [f"--data-path={self.cluster.dirs[node]}", f"--node-name=n{node}", "--broadcast-address=127.0.0.1"]
        command += [f"--{kind}-address={of_nodes[node]}" for kind, of_nodes in self.addresses.items()]
        self.cluster.spawn(f"n{node}", [*command, f"--worker-threads={cores_of_a_node(self.cluster)}"])

    def start_all(self, count: int, *flags: str) -> None:
        seeds = [f"--cluster-seeds={','.join(self.addresses['peer'])}"] if count > 1 else []
        for node in range(count):
            self.start(node, *seeds, *flags)
        for node in range(count):
            self.await_ready(node)

    def await_ready(self, node: int) -> None:
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        address = self.addresses["http"][node]
        self.cluster.wait_for([address], lambda address: direct.open(f"http://{address}/ready", timeout=5))

    def kill(self, node: int) -> None:
        process = self.cluster.processes.pop(self.log(node))
        process.kill()
        process.wait()

    def kill_all(self) -> None:
        for node in range(len(self.cluster.dirs)):
            if self.log(node) in self.cluster.processes:
                self.kill(node)

    def topics(self, node: int = 0) -> list[dict[str, Any]]:
        """As `/cluster/status` has them."""
        return self.status(node)["topics"]

    def status(self, node: int = 0) -> dict[str, Any]:
        return json.loads(self.request(node, "/cluster/status"))

    def request(self, node: int, path: str, body: bytes | None = None) -> bytes:
        context = ssl.create_default_context(cafile=self.kept / "ca.pem")
        https = urllib.request.HTTPSHandler(context=context)
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}), https)
        direct.addheaders = [("Authorization", f"Bearer {self.token('ops')}")]
        with direct.open(f"https://{self.addresses['https'][node]}{path}", body, timeout=60) as answer:
            return answer.read()


def add_invoices(directories: list[Path], kept: Path, count: int, idle_days: int = 0) -> None:
    command = [os.environ["NSQUORUM_AGING"], f"--encryption-key-file={kept}/keys", f"--invoices={count}"]
    command += [f"--idle-days={idle_days}", *(f"--data-path={directory}" for directory in directories)]
    subprocess.run(command, input=invoices.pool("json"), text=True, check=True)


def make_store(kept: Path, program: str, age: Age) -> None:
    print(f"Writing {age.invoices:,} invoices into {kept}", file=sys.stderr)
    shutil.rmtree(kept, ignore_errors=True)
    kept.mkdir(parents=True)
    make_keys(kept)
    make_accounts(kept, program)
    # Below the ports that `free_addresses` gives.
    peers = [f"127.0.0.1:{port}" for port in random.sample(range(9000, 10000), 3)]
    (kept / "peers").write_text(" ".join(peers))
    # The figures in the manual are of topics without `fair`.
    (kept / "topics.toml").write_text(topic_settings(age.topics))
    with Cluster(kept / "founding") as cluster:
        aged = AgedCluster(cluster, program, kept)
        aged.start_all(age.nodes, f"--hold-feature-level={HELD_LEVEL}")
        output(program, "apply", f"{kept}/topics.toml", *aged.server())
        wait_until("all replicas", lambda: all(topic["in_sync"] == age.nodes for topic in aged.topics()))
        # A node that stops in order hands its topics over, and then lacks their last entries.
        time.sleep(3)
        for node in range(age.nodes):
            aged.process(node).send_signal(signal.SIGSTOP)
        for node in range(age.nodes):
            aged.kill(node)
            shutil.copytree(cluster.dirs[node], kept / f"n{node}")
    add_invoices([kept / f"n{node}" for node in range(age.nodes)], kept, age.invoices)
    (kept / "whole").touch()


def cache_folder() -> Path:
    folder = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "nsquorum/aged"
    folder.mkdir(parents=True, exist_ok=True)
    return folder


def kept_store(program: str, age: Age) -> Path:
    """Written once, and kept in the cache."""
    kept = cache_folder() / f"{age.invoices}-invoices-{age.topics}-topics-{age.nodes}-nodes"
    if not (kept / "whole").exists():
        make_store(kept, program, age)
    return kept


@contextlib.contextmanager
def aged_cluster(folder: Path, program: str, kept: Path, *flags: str) -> Iterator[AgedCluster]:
    """A running copy of a kept store."""
    with Cluster(folder) as cluster:
        aged = AgedCluster(cluster, program, kept)
        aged.start_all(aged.copy_store(), *flags)
        yield aged
