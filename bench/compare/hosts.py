"""What the reports of forwarding nodes cost three nodes, and what copies and a resend cost before one node."""

import json
import shutil
import subprocess
import time
from http.client import HTTPConnection
from pathlib import Path
from statistics import median

from cluster import Cluster, Failure
from comparison import settle
from forwarding import BACKLOG, FORWARD_SECONDS_MAX, forward_backlog, http, http_addresses, publish_batches, stats_of
from plain_client import resident_mib
from systems import await_nsquorum, start_nsquorum

ROUNDS = 5
ROUND_MESSAGES = 100_000
HOSTS = 1000
REPORT_SECONDS = 10


def until_stored(cluster: Cluster, topic: str, count: int) -> None:
    end = time.monotonic() + FORWARD_SECONDS_MAX
    while stats_of(cluster, topic)["message_count"] < count:
        if time.monotonic() > end:
            raise Failure(f"the cluster does not get {count} messages")
        time.sleep(0.05)


def measure_copies(cluster: Cluster, plain: Cluster, keeping: Cluster) -> None:
    http(cluster, "POST", "/topic/create?topic=rounds")
    seconds: dict[Cluster, list[float]] = {plain: [], keeping: []}
    cpu: dict[Cluster, list[float]] = {plain: [], keeping: []}
    for number, host in enumerate([plain, keeping] * ROUNDS, 1):
        cpu_before = host.cpu_seconds()
        begin = time.monotonic()
        publish_batches(host, "rounds", ROUND_MESSAGES, 1)
        until_stored(cluster, "rounds", number * ROUND_MESSAGES)
        seconds[host].append(time.monotonic() - begin)
        settle(host)
        settle(cluster)
        cpu[host].append(host.cpu_seconds() - cpu_before)
    rate = median(seconds[plain]) / median(seconds[keeping])
    cost = median(cpu[keeping]) / median(cpu[plain])
    print(f"with copies: {rate:.2f} of the rate, {cost:.2f} times the processor time", flush=True)
    print(f"memory: {resident_mib(keeping):.0f} MiB with copies, {resident_mib(plain):.0f} MiB without", flush=True)
    http(cluster, "POST", "/topic/delete?topic=rounds")


def measure_resend(program: str, cluster: Cluster, host: Cluster) -> None:
    vault = cluster.folder / "vault"
    http(cluster, "POST", "/topic/create?topic=backlog")
    subprocess.run([program, "backup", f"--server={http_addresses(cluster)[0]}", f"--to={vault}"], check=True)
    rate = forward_backlog(cluster, host)
    print(f"a backlog leaves at {rate:,.0f}/s, and its copies take {resident_mib(host):.0f} MiB", flush=True)
    for process in cluster.processes.values():
        process.kill()
        process.wait()
    shutil.rmtree(cluster.dirs[0])
    subprocess.run([program, "restore", f"--from={vault}", f"--data-path={cluster.dirs[0]}"], check=True)
    shutil.rmtree(vault)
    cluster.spawn("n0", cluster.commands["n0"])
    await_nsquorum(cluster, "ping")
    until_stored(cluster, "backlog", 1)
    begin = time.monotonic()
    until_stored(cluster, "backlog", BACKLOG)
    resent = BACKLOG / (time.monotonic() - begin)
    print(f"it is resent at {resent:,.0f}/s: {resent / rate:.2f} of that; {resident_mib(host):.0f} MiB", flush=True)


def written_entries(cluster: Cluster) -> int:
    lines = http(cluster, "GET", "/metrics").decode().splitlines()
    return sum(int(line.split()[-1]) for line in lines if line.startswith("nsquorum_storage_written_entries_total"))


def report_once(cluster: Cluster, connections: list[HTTPConnection]) -> None:
    """Sends what idle hosts send, evenly over the time between two reports."""
    begin = time.monotonic()
    holdings = {"waiting": 0, "is_behind": False, "dead_letters": 0}
    for number, connection in enumerate(connections):
        time.sleep(max(0, begin + number * REPORT_SECONDS / HOSTS - time.monotonic()))
        report = {"directory": f"{number + 1:032x}", "name": f"web{number}", "holdings": holdings}
        connection.request("POST", "/forward/report", json.dumps(report).encode())
        answer = connection.getresponse()
        text = answer.read()
        if answer.status != 200:
            raise Failure(f"a report is refused: {text!r}")
    cluster.check_alive()


def measure_reports(cluster: Cluster) -> None:
    addresses = http_addresses(cluster)
    connections = [HTTPConnection(addresses[number % len(addresses)], timeout=60) for number in range(HOSTS)]
    report_once(cluster, connections)
    report_once(cluster, connections)
    entries = written_entries(cluster)
    before = cluster.cpu_seconds()
    begin = time.monotonic()
    report_once(cluster, connections)
    report_once(cluster, connections)
    share = (cluster.cpu_seconds() - before) / (time.monotonic() - begin)
    entries = written_entries(cluster) - entries
    print(f"three nodes with {HOSTS:,} idle hosts: {share:.1%} of a core, {entries} log entries", flush=True)


def run(program: str, folder: Path) -> None:
    with Cluster(folder / "nodes") as cluster:
        start_nsquorum(cluster, program)
        measure_reports(cluster)
    with (
        Cluster(folder / "node", nodes=1) as cluster,
        Cluster(folder / "plain", nodes=1) as plain,
        Cluster(folder / "keeping", nodes=1) as keeping,
    ):
        start_nsquorum(cluster, program)
        forward = f"--forward-to={http_addresses(cluster)[0]}"
        start_nsquorum(plain, program, flags=[forward])
        start_nsquorum(keeping, program, flags=[forward, "--forward-keep=48h", "--forward-keep-bytes=4GiB"])
        measure_copies(cluster, plain, keeping)
        measure_resend(program, cluster, keeping)
