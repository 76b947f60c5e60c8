"""Records and compares a forwarding node (the host) that remembers at which of two addresses its cluster answers."""

import signal
from pathlib import Path

from harness.waiting import wait_for

from data_cases import Case, Nodes
from data_forwarding import OUTAGE_OFFSET, start_host, stored, summary, unfinished
from data_moving import act, publish
from data_resending import BACKUP, HOST_FLAGS, restore, wait_until_confirmed
from programs import Programs

TOPIC = "invoices"
# A host that has forgotten the address waits a minute for its own cluster at the other one.
FOLLOWS_WITHIN_S = 45


def start_with_two_addresses(programs: Programs, case: Case, folder: Path, cluster: Nodes) -> Nodes:
    silent = f"--forward-to=http://127.0.0.1:{case.first_port + OUTAGE_OFFSET}"
    return start_host(programs, case, folder, cluster.http[0], silent, *HOST_FLAGS)


def record(programs: Programs, case: Case, folder: Path) -> list[str]:
    """Leaves the host, and a backup without messages. Returns the `summary` of the host's copy and of its backlog."""
    cluster = Nodes(programs, case, programs.directory)
    act(cluster, "configure_topic", TOPIC, channels={"c": {}})
    programs.must_run("backup", "--to", str(folder / BACKUP), *cluster.server_flags)
    host = start_with_two_addresses(programs, case, folder, cluster)
    publish(host, TOPIC, b"lost")
    wait_until_confirmed(host)
    arriving = stored(cluster, TOPIC)
    cluster.end(signal.SIGKILL)
    publish(host, TOPIC, b"waiting")
    arriving += [summary(message) for message in unfinished(host, TOPIC, "forward")]
    host.end(signal.SIGKILL)
    return arriving


def compare(programs: Programs, case: Case, folder: Path, arriving: list[str]) -> str:
    restore(programs, folder / BACKUP, folder)
    cluster = Nodes(programs, case, folder)
    host = start_with_two_addresses(programs, case, folder, cluster)
    wait_for("the host to follow the restore", lambda: stored(cluster, TOPIC) == arriving, FOLLOWS_WITHIN_S)
    host.end()
    cluster.end()
    return f"{len(arriving)} messages"
