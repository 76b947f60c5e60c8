"""The ways in which a release wrote its directories, and the nodes that run on the directories."""

import json
import secrets
import signal
from collections import Counter
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Literal

from harness.ports import port_of
from harness.processes import PATIENCE_S, Server
from harness.waiting import wait_for

from client import ask, get, serves
from programs import LOW_WATERMARKS, Programs, expect_equal, serve_arguments, wait_for_json

PORTS = range(27000, 28000)
LONG_DELAYS = ["--max-req-timeout", "1176h"]
WITH_SETTINGS = "settings-"  # begins the names of the topics that no `TopicWriter` wrote, which `Stats` leaves out
KEY_FILE = "keys"

Holds = Literal[
    "topics",
    "points",
    "export",
    "accounts",
    "forwarding",
    "resending",
    "moving",
    "outcomes",
    "headers",
    "erasing",
    "held",
    "leases",
    "fair",
    "pins",
    "addresses",
    "calls",
    "dead-letters",
    "pair",
]


@dataclass(frozen=True)
class Case:
    command: Literal["serve", "nsqd", "up"]
    nodes: int
    ending: Literal["stop", "kill", "backup"]
    first_port: int  # stored in the directories, so it never changes
    compared_at_start: int = 1  # 2 reads what a migration has written, not what the migration has left in memory
    holds: Holds = "topics"
    is_encrypted: bool = False


# The slowest come first.
CASES = {
    "erasing": Case("serve", 1, "kill", 27870, holds="erasing"),
    "up-stopped": Case("up", 3, "stop", 27500, compared_at_start=2),
    "three-killed": Case("serve", 3, "kill", 27300),
    "three-stopped": Case("serve", 3, "stop", 27200),
    "encrypted-three-killed": Case("serve", 3, "kill", 27400, is_encrypted=True),
    "pair": Case("serve", 2, "kill", 27960, holds="pair"),
    "points": Case("serve", 1, "stop", 27120, holds="points"),
    "encrypted-points": Case("serve", 1, "stop", 27130, holds="points", is_encrypted=True),
    "one-stopped": Case("serve", 1, "stop", 27000, compared_at_start=2),
    "one-killed": Case("serve", 1, "kill", 27030),
    "nsqd-killed": Case("nsqd", 1, "kill", 27060),
    "backup": Case("serve", 1, "backup", 27090),
    "encrypted-one-stopped": Case("serve", 1, "stop", 27140, compared_at_start=2, is_encrypted=True),
    "forwarding": Case("serve", 1, "kill", 27170, holds="forwarding"),
    "resending": Case("serve", 1, "kill", 27800, holds="resending"),
    "headers": Case("serve", 1, "kill", 27840, holds="headers"),
    "leases": Case("serve", 1, "kill", 27890, holds="leases"),
    "pins": Case("serve", 1, "kill", 27910, holds="pins"),
    "addresses": Case("serve", 1, "kill", 27920, holds="addresses"),
    "dead-letters": Case("serve", 1, "kill", 27950, holds="dead-letters"),
    "moving": Case("serve", 1, "kill", 27190, holds="moving"),
    "outcomes": Case("serve", 1, "kill", 27820, holds="outcomes"),
    "held": Case("serve", 1, "kill", 27880, holds="held"),
    "fair": Case("serve", 1, "kill", 27900, holds="fair"),
    "calls": Case("serve", 1, "kill", 27940, holds="calls"),
    "export": Case("serve", 1, "stop", 27150, holds="export"),
    "accounts": Case("serve", 1, "stop", 27160, holds="accounts"),
}


@dataclass
class Stats:
    """/stats of all nodes, added up. A key is a topic's name or `topic/channel`."""

    paused: dict[str, bool] = field(default_factory=dict)
    published: Counter[str] = field(default_factory=Counter)
    unfinished: Counter[str] = field(default_factory=Counter)
    ready: Counter[str] = field(default_factory=Counter)

    def add(self, topic: dict[str, Any]) -> None:
        name = topic["topic_name"]
        self.paused[name] = self.paused.get(name, False) or topic["paused"]
        self.published[name] += topic["message_count"]
        for channel in topic["channels"] or []:
            key = f"{name}/{channel['channel_name']}"
            self.paused[key] = self.paused.get(key, False) or channel["paused"]
            self.unfinished[key] += channel["depth"] + channel["in_flight_count"] + channel["deferred_count"]
            self.ready[key] += sum(client["ready_count"] for client in channel["clients"] or [])


def node_directories(case: Case, folder: Path) -> list[Path]:
    return [folder / f"node-{number + 1}" for number in range(case.nodes)]


def add_key(folder: Path) -> None:
    """Puts a new key first in the key file of a case."""
    path = folder / KEY_FILE
    path.touch(mode=0o600)
    path.write_text(f"{secrets.token_hex(32)}\n{path.read_text()}")


def key_flags(case: Case, folder: Path) -> list[str]:
    return ["--encryption-key-file", str(folder / KEY_FILE)] if case.is_encrypted else []


class Nodes:
    """Starts all nodes of a case together on its folder, and waits until all replicas are in sync."""

    def __init__(self, programs: Programs, case: Case, folder: Path, *flags: str) -> None:
        self.programs = programs
        self.tcp = [case.first_port + 10 * number for number in range(case.nodes)]
        self.http = [port + 1 for port in self.tcp]
        self.listed: list[dict[str, Any]] = []  # the nodes of cluster.json
        start = {"serve": self.start_serve, "nsqd": self.start_nsqd, "up": self.start_up}[case.command]
        self.processes = start(case, folder, [*LONG_DELAYS, *flags])
        for number, port in enumerate(self.http):
            wait_for(f"/ping of node {number + 1}", partial(serves, port))
        self.wait_in_sync()

    def start_serve(self, case: Case, folder: Path, flags: list[str]) -> list[Server]:
        if case.nodes > 1:
            flags += ["--cluster-seeds", ",".join(f"127.0.0.1:{port + 4}" for port in self.tcp)]
        return [
            self.programs.start("nsquorum", *serve_arguments(directory, port), "--worker-threads", "1", *flags)
            for directory, port in zip(node_directories(case, folder), self.tcp, strict=True)
        ]

    def start_nsqd(self, case: Case, folder: Path, _: list[str]) -> list[Server]:
        (directory,) = node_directories(case, folder)
        directory.mkdir(parents=True, exist_ok=True)
        addresses = [f"--tcp-address=127.0.0.1:{self.tcp[0]}", f"--http-address=127.0.0.1:{self.http[0]}"]
        flags = [f"--data-path={directory}", "--broadcast-address=127.0.0.1", *addresses, *LONG_DELAYS]
        return [self.programs.start("nsqd", *flags)]

    def start_up(self, case: Case, folder: Path, flags: list[str]) -> list[Server]:
        listing = folder / "cluster.json"
        listing.unlink(missing_ok=True)
        plan = ["--nodes", str(case.nodes), "--dir", str(folder), "--base-port", str(case.first_port)]
        up = self.programs.start("nsquorum", "up", *plan, "--no-restart", "--", *LOW_WATERMARKS, *flags)
        self.listed = wait_for_json(listing)["nodes"]
        self.tcp = [port_of(node["tcp"]) for node in self.listed]
        self.http = [port_of(node["http"]) for node in self.listed]
        return [up]

    @property
    def server_flags(self) -> list[str]:
        """Points a command at the first node."""
        return ["--server", f"127.0.0.1:{self.http[0]}"]

    def wait_in_sync(self) -> None:
        status = ("nsquorum", "status", "--http-address", f"127.0.0.1:{self.http[0]}")
        wait_for("`status` to end with 0", lambda: self.programs.run(*status).returncode == 0)

    def post(self, action: str, topic: str, channel: str = "") -> None:
        path = f"/channel/{action}?topic={topic}&channel={channel}" if channel else f"/topic/{action}?topic={topic}"
        expect_equal(f"the status of {path}", ask(self.http[0], "POST", path).status, 200)

    def stats(self) -> Stats:
        stats = Stats()
        for port in self.http:
            for topic in json.loads(get(port, "/stats?format=json"))["topics"] or []:
                if not topic["topic_name"].startswith(WITH_SETTINGS):
                    stats.add(topic)
        return stats

    def end(self, how: signal.Signals = signal.SIGTERM) -> None:
        for process in self.processes:
            process.send_signal(how)
        for process in self.processes:
            code = process.wait(PATIENCE_S)
            expect_equal(f"the exit code after {how.name}", code, -how if how == signal.SIGKILL else 0)
