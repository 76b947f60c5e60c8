"""What an operator's work costs on a node that has retained a week of invoices, and on one with a tenth of them."""

import contextlib
import json
import resource
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from cluster import Failure
from comparison import settle
from systems import output

from aged_cluster import Age, AgedCluster, aged_cluster, kept_store, wait_until

TOPIC = "t-0"
OLD_NUMBER = f"RE-{1000:022}"
REWRITTEN = "the files are rewritten"


@dataclass(frozen=True)
class Cost:
    seconds: float
    # Of the command, or of the nodes if they do the work.
    processor_seconds: float
    peak_mib: float


def peak_mib(pid: int) -> float:
    """Without the parent's memory, which `wait4` would count."""
    status = Path(f"/proc/{pid}/status").read_text()
    return int(status.partition("VmHWM:")[2].split()[0]) / 1024


def cost_of_command(aged: AgedCluster, *arguments: str, exit_code: int = 0) -> Cost:
    settle(aged.cluster)
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    began = time.monotonic()
    peak = 0.0
    log = aged.cluster.folder / "commands.log"
    with log.open("a") as file, subprocess.Popen([aged.program, *arguments], stdout=file, stderr=file) as process:
        while process.poll() is None:
            # A process that has just ended shows no memory.
            with contextlib.suppress(IndexError):
                peak = peak_mib(process.pid)
            time.sleep(0.02)
    seconds = time.monotonic() - began
    if process.returncode != exit_code:
        raise Failure(f"nsquorum {arguments[0]} has ended with {process.returncode}: see {log}")
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return Cost(seconds, after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime, peak)


def cost_of_nodes(aged: AgedCluster, work: Callable[[], object]) -> Cost:
    settle(aged.cluster)
    before = aged.cluster.cpu_seconds()
    began = time.monotonic()
    work()
    seconds = time.monotonic() - began
    peak = max(peak_mib(process.pid) for process in aged.cluster.processes.values())
    return Cost(seconds, aged.cluster.cpu_seconds() - before, peak)


def restart(aged: AgedCluster) -> Cost:
    aged.kill(0)
    return cost_of_nodes(aged, lambda: aged.start_all(1))


def find(aged: AgedCluster) -> Cost:
    return cost_of_nodes(aged, lambda: cost_of_command(aged, "find", OLD_NUMBER, *aged.server()))


def find_absent(aged: AgedCluster) -> Cost:
    return cost_of_nodes(aged, lambda: cost_of_command(aged, "find", "RE-X1", *aged.server(), exit_code=1))


def backups_of(aged: AgedCluster) -> Path:
    return aged.cluster.folder / "backups"


def backup(aged: AgedCluster) -> Cost:
    to = f"--to={backups_of(aged)}"
    return cost_of_command(aged, "backup", to, "--rate=4GiB", aged.key, *aged.server(account="backup"))


def verify(aged: AgedCluster) -> Cost:
    return cost_of_command(aged, "verify", str(backups_of(aged)), aged.key)


def restore(aged: AgedCluster) -> Cost:
    restored = aged.cluster.folder / "restored"
    return cost_of_command(aged, "restore", f"--from={backups_of(aged)}", f"--data-path={restored}", aged.key)


def recover(aged: AgedCluster) -> Cost:
    """Of the restored directory."""
    restored = aged.cluster.folder / "restored"
    cost = cost_of_command(aged, "recover", f"--data-path={restored}", "--yes", aged.key)
    # The replicas need this room.
    shutil.rmtree(restored)
    shutil.rmtree(backups_of(aged))
    return cost


def erase(aged: AgedCluster) -> Cost:
    aged.kill(0)
    aged.start_all(1, "--erase-within=1m")
    cost = cost_of_nodes(aged, lambda: wait_until("a rewrite", lambda: REWRITTEN in aged.log(0).read_text()))
    # The rewrite begins only after a part of the minute.
    seconds = float(aged.log(0).read_text().partition(REWRITTEN)[2].partition("seconds=")[2].split()[0])
    aged.kill(0)
    # The page's settings pin every guard that a node has had.
    has_pins = "--unpin" in output(aged.program, "serve", "--help")
    flags = ["--unpin=erase-within"] if has_pins else []
    aged.start_all(1, *flags)
    return Cost(seconds, cost.processor_seconds, cost.peak_mib)


def replicas(aged: AgedCluster) -> Cost:
    def has_three(topic: dict[str, object]) -> bool:
        return topic["in_sync"] == 3 and not topic.get("learners")

    def grow() -> None:
        for node in (1, 2):
            aged.start(node, f"--join={aged.addresses['peer'][0]}")
        wait_until("three replicas", lambda: all(map(has_three, aged.topics())), pause=1)

    return cost_of_nodes(aged, grow)


def expire(aged: AgedCluster) -> Cost:
    """From the start of a node that finds half of its invoices expired, until it has freed a quarter of its files."""

    def stored_bytes() -> int:
        files = [*aged.cluster.dirs[0].glob("db/*.sst"), *aged.cluster.dirs[0].glob("db/*.blob")]
        du = subprocess.run(["du", "-cb", *files], capture_output=True, text=True)
        return int(du.stdout.split()[-2])

    def free() -> None:
        before = stored_bytes()
        aged.start_all(1)
        wait_until("free space", lambda: stored_bytes() < 0.75 * before)

    aged.kill_all()
    aged.copy_store(idle_days=4)
    return cost_of_nodes(aged, free)


def failover(aged: AgedCluster) -> Cost:
    """From the leader's kill until another node has stored an invoice."""
    status = aged.status()
    [leader] = [topic["leader"] for topic in status["topics"] if topic["name"] == TOPIC]
    [port] = [node["tcp_port"] for node in status["nodes"] if node["id"] == leader]
    killed = aged.addresses["tcp"].index(f"127.0.0.1:{port}")
    invoice = json.dumps({"seller": "1", "number": "after the kill", "customer": "1"}).encode()

    def is_stored() -> bool:
        with contextlib.suppress(OSError):
            return aged.request((killed + 1) % 3, f"/pub?topic={TOPIC}", invoice) is not None
        return False

    settle(aged.cluster)
    began = time.monotonic()
    aged.kill(killed)
    wait_until("a publish", is_stored, pause=0.01)
    return Cost(time.monotonic() - began, 0, 0)


# In the order in which they run. `verify` and `restore` need `backup`, `recover` needs `restore`, and `failover` needs
# `replicas`.
WORKS: dict[str, Callable[[AgedCluster], Cost]] = {
    "restart": restart,
    "find": find,
    "find-absent": find_absent,
    "backup": backup,
    "verify": verify,
    "restore": restore,
    "recover": recover,
    "erase": erase,
    "replicas": replicas,
    "failover": failover,
    "expire": expire,
}


def measure(folder: Path, program: str, kept: Path, works: list[str]) -> dict[str, Cost]:
    costs = {}
    with contextlib.ExitStack() as stack:
        for name in ("backups", "restored"):
            stack.callback(shutil.rmtree, folder / name, ignore_errors=True)
        aged = stack.enter_context(aged_cluster(folder, program, kept))
        for work in works:
            costs[work] = WORKS[work](aged)
            print(f"{folder.name}, {work}: {costs[work]}", file=sys.stderr)
    return costs


def run(programs: dict[str, str], folder: Path, sizes: list[int], works: list[str]) -> None:
    """`programs` are by their column's name. The first one founds the cluster."""
    print("| invoices | work | " + " | ".join(f"{name}: s | processor s | MiB" for name in programs) + " |")
    print("|---:|---|" + "---:|" * 3 * len(programs))
    for size in sizes:
        kept = kept_store(next(iter(programs.values())), Age(size))
        measured = [measure(folder / f"{name}-{size}", program, kept, works) for name, program in programs.items()]
        for work in works:
            costs = [of_program[work] for of_program in measured]
            cells = [f"{cost.seconds:.1f} | {cost.processor_seconds:.1f} | {cost.peak_mib:.0f}" for cost in costs]
            print(f"| {size:,} | {work} | {' | '.join(cells)} |", flush=True)
