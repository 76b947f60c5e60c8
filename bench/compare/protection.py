"""What encryption, accounts and restore points cost, as ratios within one run."""

import contextlib
import json
import os
import secrets
import shutil
import subprocess
import time
from collections.abc import Iterator
from datetime import datetime
from hashlib import sha256
from pathlib import Path
from statistics import mean, median
from threading import Thread

import invoices
from cluster import Cluster
from comparison import Figures, load, settle
from rows import BILLING
from systems import start_nsquorum

ROUNDS, MIB = 5, 1 << 20
EVERY_SECONDS, BYTES_A_SECOND = 10, 5 * MIB


@contextlib.contextmanager
def nodes(program: str, folder: Path, *flags: str) -> Iterator[Cluster]:
    with Cluster(folder) as cluster:
        start_nsquorum(cluster, program, flags=flags)
        yield cluster
    shutil.rmtree(folder / "backups", ignore_errors=True)


def compare(what: str, pairs: list[list[Figures]]) -> None:
    for figure in ("rate", "cpu_us"):
        ratios = sorted(costly[figure] / plain[figure] for plain, costly in pairs)
        print(f"{what}: {figure} {median(ratios):.2f} [{ratios[0]:.2f}..{ratios[-1]:.2f}]", flush=True)


def encryption_flags(folder: Path) -> list[str]:
    key = folder / "key"
    key.touch(0o600)
    key.write_text(secrets.token_hex(32))
    return [f"--encryption-key-file={key}"]


def account_flags(folder: Path, count: int) -> list[str]:
    """The tokens are `token0`, `token1` and so on. They may use the topics whose names begin with `t`."""
    rights = "publish=t* consume=t*/* create=t* operate=t*"
    lines = (f"team{n} viewer {sha256(b'token%d' % n).hexdigest()} {rights}\n" for n in range(count))
    tokens = folder / "tokens"
    tokens.write_text("".join(lines))
    return [f"--admin-tokens-file={tokens}", "--require-accounts"]


def teams(program: str, folder: Path) -> None:
    encrypted = encryption_flags(folder)
    accounts = account_flags(folder, 1000)
    for what, flags, work, kind in [
        ("encrypted", encrypted, "", ""),
        ("encrypted, billing JSON", encrypted, "-billing", "json"),
        ("encrypted, billing JSON, compression=on", encrypted, "-billing -compress", "json"),
        ("encrypted, billing XML", encrypted, "-billing", "xml"),
        ("encrypted, billing XML, compression=on", encrypted, "-billing -compress", "xml"),
        ("1,000 accounts", accounts, "", ""),
    ]:
        with nodes(program, folder / "plain") as plain, nodes(program, folder / "costly", *flags) as costly:
            costly.flags += ["-token=token999"] if flags is accounts else []
            pairs: list[list[Figures]] = [[] for _ in range(ROUNDS)]
            for number, pair in enumerate(pairs):
                for cluster in (plain, costly):
                    pair.append(load(cluster, 3, f"-publishers=64 -topic=t{number} {work}", kind))
                    settle(cluster)
            compare(what, pairs)


@contextlib.contextmanager
def following(program: str, cluster: Cluster) -> Iterator[list[Figures]]:
    """Yields the restore points that come after the first one."""
    address = next(flag for flag in cluster.flags if flag.startswith("-http-addr=")).partition("=")[2]
    command = [program, "backup", "--follow", f"--every={EVERY_SECONDS}s", "--json", "--rate=1GiB"]
    command += [f"--to={cluster.folder}/backups", f"--server={address}"]
    points: list[Figures] = []
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        made = (point for point in map(json.loads, process.stdout or []) if point["path"].endswith(".json"))

        def note() -> None:
            for point in made:
                pages = int(Path(f"/proc/{process.pid}/statm").read_text().split()[1])
                seconds = time.time() - datetime.fromisoformat(point["time"][:26] + "+00:00").timestamp()
                points.append(point | {"seconds": seconds, "mib": pages * os.sysconf("SC_PAGESIZE") / MIB})

        reader = Thread(target=note)
        try:
            next(made)
            reader.start()
            yield points
        finally:
            process.terminate()
        reader.join()


def paced(program: str, cluster: Cluster, what: str, kind: str, topics: int) -> None:
    size = mean(len(body.encode()) for body in invoices.pool(kind).split("\0"))
    flags = f"{BILLING} -topics={topics} -rate={BYTES_A_SECOND / size:.0f} -warm-up=0s"
    load(cluster, 1, flags, kind)
    with following(program, cluster):  # A whole backup needs more memory than a restore point.
        pass
    with following(program, cluster) as points:
        figures = load(cluster, 4 * EVERY_SECONDS, flags, kind)
        busy = points[:]
        time.sleep(2 * EVERY_SECONDS + 1)
    upload = sum(point["bytes_sent"] for point in points) / (figures["messages"] * size)
    seconds, mib = (median(point[figure] for point in busy) for figure in ("seconds", "mib"))
    print(f"{what}: {figures['rate'] * size / MIB:.1f} MiB/s, upload {upload:.2f} a byte,", end=" ")
    print(f"held {[point['held_ms'] for point in busy]} ms, a point {seconds:.2f} s and {mib:.0f} MiB,", end=" ")
    print(f"an idle one {points[-1]['bytes_sent']} bytes", flush=True)


def backups(program: str, folder: Path) -> None:
    with nodes(program, folder / "xml") as cluster:
        for what, more_mib in [("0.3 GB", 286), ("3 GB", 2575)]:
            load(cluster, 1, f"{BILLING} -topic=kept{more_mib} -volume={more_mib}", "xml")
            paced(program, cluster, f"XML on 100 topics, {what} kept", "xml", 100)
    with nodes(program, folder / "json") as cluster:
        paced(program, cluster, "JSON", "json", 1)
        pairs = []
        for _ in range(ROUNDS):
            plain = load(cluster, EVERY_SECONDS + 1, BILLING, "json")
            with following(program, cluster):
                pairs.append([plain, load(cluster, EVERY_SECONDS + 1, BILLING, "json")])
        compare("JSON at full speed with restore points", pairs)


PARTS = {"teams": teams, "backups": backups}
