"""The load from which an instrumented build writes its profile, for `./dev package --pgo`.

Code that never runs here is compiled for size, so the load must include each kind of work that has to be fast.
"""

import sys
from pathlib import Path

import invoices
from cluster import Cluster, Failure
from comparison import load, measure
from forwarding import http
from protection import account_flags, encryption_flags
from rows import BILLING
from systems import load_over_tls, start_nsquorum

CERTIFICATE = Path(__file__).resolve().parents[2] / "tests/harness/certificate"
SECONDS = 3
PLAIN_ROWS = [
    "json-50",
    "xml-50",
    "json-1",
    "xml-1",
    "json-50-none",
    "ordered-light",
    "one-sync",
    "latency",
    "many-sync",
    "many-topics",
    "batch",
    "drain",
    "default-follower",
    "default-paced",
]


def publish_over_http(cluster: Cluster) -> None:
    """Also runs the key rules `body` and `einvoice`, which no row of the comparison uses."""
    http(cluster, "POST", "/topic/configure?topic=http&dedup_key=body&order_key=einvoice:buyer")
    for body in invoices.pool("xml").split("\0"):
        http(cluster, "POST", "/pub?topic=http", data=body.encode())


def start_protected(cluster: Cluster, program: str) -> None:
    flags = encryption_flags(cluster.folder) + account_flags(cluster.folder, 1)
    flags += [f"--tls-cert={CERTIFICATE}/cert.pem", f"--tls-key={CERTIFICATE}/key.pem", "--tls-required=tcp-https"]
    start_nsquorum(cluster, program, flags=flags)
    load_over_tls(cluster, CERTIFICATE / "cert.pem")
    cluster.flags.append("-token=token0")


def run(program: str, folder: Path) -> None:
    """Each cluster is stopped with SIGTERM, because a process that is killed writes no profile."""
    with Cluster(folder / "plain") as cluster:
        start_nsquorum(cluster, program)
        for row in PLAIN_ROWS:
            print(f"training: {row}", file=sys.stderr)
            result = measure(cluster, "nsquorum", row, "training", SECONDS)
            if "error" in result:
                raise Failure(f"{row}: {result['error']}")
        print("training: HTTP", file=sys.stderr)
        publish_over_http(cluster)
        cluster.stop()
    with Cluster(folder / "protected") as cluster:
        start_protected(cluster, program)
        for kind in ("json", "xml"):
            print(f"training: {kind} with TLS, accounts and encryption", file=sys.stderr)
            load(cluster, SECONDS, f"{BILLING} -topics=50", kind)
        print("training: the Go library", file=sys.stderr)
        load(cluster, 2 * SECONDS, f"{BILLING} -topics=50 -system=library", "json")
        cluster.stop()
