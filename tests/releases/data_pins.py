"""Records and compares the pinned settings of a killed node and of its backup."""

import json
import signal
from pathlib import Path

from harness.checks import check
from harness.waiting import wait_for

from client import ask, get
from data_cases import LONG_DELAYS, Case, Nodes
from data_resending import BACKUP, restore
from programs import Programs, expect_equal, serve_arguments

LARGE_MESSAGES = ["--max-msg-size", "2MiB"]
OTHER_PINNED = ["--erase-within", "36500d", "--audit-topic", "audit"]
NO_NEW_PINS = "--pin-settings=false"

Pins = dict[str, object]  # by the name of the flag


def pins(nodes: Nodes) -> Pins:
    return dict(json.loads(get(nodes.http[0], "/cluster/status")).get("pins", {}))


def record(programs: Programs, case: Case, folder: Path) -> Pins:
    nodes = Nodes(programs, case, folder, *LARGE_MESSAGES, *OTHER_PINNED, "--pin-settings")
    recorded: Pins = wait_for("the pins", lambda: pins(nodes))
    check(recorded.keys() >= {"max-msg-size", "erase-within", "audit-topic"}, f"too few pins: {recorded}")
    programs.must_run("backup", "--to", str(folder / BACKUP), *nodes.server_flags)
    nodes.end(signal.SIGKILL)
    return recorded


def expect_lockout(programs: Programs, case: Case, folder: Path) -> None:
    """A node that lacks LARGE_MESSAGES is weaker than the pins."""
    flags = [*LONG_DELAYS, *OTHER_PINNED, NO_NEW_PINS]
    node = programs.start("nsquorum", *serve_arguments(folder / "node-1", case.first_port), *flags)
    wait_for("the weaker node to log the pin that it lacks", lambda: "--unpin max-msg-size" in node.text())
    answer = ask(case.first_port + 1, "POST", "/pub?topic=t&wait=false", b"x")
    expect_equal("the status of a publish to the weaker node", answer.status, 503)
    node.stop()


def compare(programs: Programs, case: Case, folder: Path, recorded: Pins) -> str:
    """No node makes new pins, so all pins are stored ones."""
    restored = programs.directory / "restored"
    restore(programs, folder / BACKUP, restored)
    for place in (folder, restored):
        expect_lockout(programs, case, place)
        nodes = Nodes(programs, case, place, *LARGE_MESSAGES, *OTHER_PINNED, NO_NEW_PINS)
        expect_equal(f"{place.name}: the pins", pins(nodes), recorded)
        nodes.end()
    return f"{len(recorded)} pins of a node and its backup"
