"""Records and compares a forwarding node (the host) with copies and a backlog, and a backup of its cluster.

The backup lacks messages that the host has forwarded, so only the host's copies can bring those messages back.
"""

import json
import shutil
import signal
from pathlib import Path
from typing import TypedDict

from harness.checks import check
from harness.waiting import wait_for

from client import get
from data_cases import Case, Nodes
from data_forwarding import IN_CHECKPOINT, IN_LOG, KEYED, start_host, stored, summary, unfinished
from data_moving import cause_checkpoint
from data_settings import CENTURY, post
from programs import Programs, expect_equal, serve_arguments

TOPICS = (IN_LOG, IN_CHECKPOINT, KEYED)
HOST_NAME = "web1"
KEEP_TIME = "876000h"  # 100 years; the flag takes no days
HOST_FLAGS = ["--forward-keep", KEEP_TIME, "--node-name", HOST_NAME]
BACKUP = "backup"


class Resending(TypedDict):
    in_backup: dict[str, list[str]]  # by topic: the `summary` of each message
    arriving: dict[str, list[str]]  # by topic: the `summary` of each message that the cluster must have in the end
    hosts: dict[str, str]  # the names of the hosts that the backup lists, by id


def listed_hosts(cluster: Nodes) -> dict[str, str]:
    hosts = json.loads(get(cluster.http[0], "/api/v1/hosts"))["items"]
    return {host["id"]: host["name"] for host in hosts}


def stored_by_topic(cluster: Nodes) -> dict[str, list[str]]:
    return {topic: stored(cluster, topic) for topic in TOPICS}


def publish_to_each_topic(host: Nodes, name: str) -> None:
    for topic in (IN_LOG, IN_CHECKPOINT):
        post(host, f"/mpub?topic={topic}", f"{name} 1\n{name} 2\n{name} 3".encode())
    post(host, f"/pub?topic={KEYED}&dedup_key={name}&order_key=%C3%BC", name.encode())


def wait_until_confirmed(host: Nodes) -> None:
    """Waits until the host has no backlog, and the cluster has confirmed that it needs none of the copies."""
    command = ["nsquorum", "node", "check", HOST_NAME, *host.server_flags]
    wait_for("`node check` of the host to exit with 0", lambda: host.programs.run(*command).returncode == 0)


def restore(programs: Programs, backup: Path, folder: Path) -> None:
    programs.must_run("restore", "--from", str(backup), "--data-path", str(folder / "node-1"))


def record(programs: Programs, case: Case, folder: Path) -> Resending:
    """Leaves the host, the backup, and a cluster that was restored from the backup and has not yet met the host."""
    cluster = Nodes(programs, case, programs.directory)
    settings = f"dedup_key=given&order_key=given&dedup_window={CENTURY}&dedup_conflict=ignore"
    post(cluster, f"/topic/configure?topic={KEYED}&{settings}")
    for topic in TOPICS:
        cluster.post("create", topic)
        cluster.post("create", topic, "c")

    host = start_host(programs, case, folder, cluster.http[0], *HOST_FLAGS)
    publish_to_each_topic(host, "saved")
    wait_until_confirmed(host)
    hosts = wait_for("the host's report", lambda: listed_hosts(cluster))
    in_backup = stored_by_topic(cluster)
    programs.must_run("backup", "--to", str(folder / BACKUP), *cluster.server_flags)

    publish_to_each_topic(host, "lost")
    # The cluster ignores this conflict. The host stores that verdict, so that the resend makes no dead letter.
    post(host, f"/pub?topic={KEYED}&dedup_key=lost&order_key=%C3%BC", b"ignored")
    wait_until_confirmed(host)
    arriving = stored_by_topic(cluster)
    cluster.end(signal.SIGKILL)

    publish_to_each_topic(host, "waiting")
    cause_checkpoint(host, IN_CHECKPOINT)
    for topic in TOPICS:
        arriving[topic] += [summary(message) for message in unfinished(host, topic, "forward")]
    host.end(signal.SIGKILL)

    restore(programs, folder / BACKUP, folder)
    Nodes(programs, case, folder).end(signal.SIGKILL)
    return Resending(in_backup=in_backup, arriving=arriving, hosts=hosts)


def compare_resend(programs: Programs, case: Case, folder: Path, expected: Resending) -> None:
    """`folder` holds the host and a restored cluster."""
    cluster = Nodes(programs, case, folder)
    expect_equal(f"{folder.name}: the messages before the resend", stored_by_topic(cluster), expected["in_backup"])
    expect_equal(f"{folder.name}: the listed hosts", listed_hosts(cluster), expected["hosts"])
    host = start_host(programs, case, folder, cluster.http[0], *HOST_FLAGS)
    wait_until_confirmed(host)
    for topic, messages in expected["arriving"].items():
        expect_equal(f"{folder.name}: the messages of {topic} after the resend", stored(cluster, topic), messages)
    host.end()
    cluster.end()


def expect_refusal_without_forward_to(programs: Programs, case: Case, folder: Path) -> None:
    result = programs.run("nsquorum", *serve_arguments(folder / "host" / "node-1", case.first_port), "--check")
    expect_equal("the exit code of the host's check without --forward-to", result.returncode, 2)
    check("--forward-to" in result.stderr, f"the refusal does not name --forward-to: {result.stderr}")


def compare(programs: Programs, case: Case, folder: Path, expected: Resending) -> str:
    """The host resends after a restore by the program under test, and after the restore by the release."""
    expect_refusal_without_forward_to(programs, case, folder)
    restored_now = programs.directory / "restored-now"
    shutil.copytree(folder / "host", restored_now / "host")
    restore(programs, folder / BACKUP, restored_now)
    compare_resend(programs, case, restored_now, expected)
    compare_resend(programs, case, folder, expected)
    count = sum(len(messages) for messages in expected["arriving"].values())
    return f"{count} messages at each of two clusters"
