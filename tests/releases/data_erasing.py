"""Records and compares a node with --erase-within that was killed between two erasures."""

import secrets
import signal
from contextlib import suppress
from pathlib import Path
from typing import TypedDict

from harness.checks import check
from harness.processes import PATIENCE_S
from harness.waiting import wait_for

from data_cases import Case, Nodes
from data_forwarding import unfinished
from data_headers import UNUSUAL, query, settle_next
from data_moving import act
from data_settings import post
from data_writer import LONG_DELAY_MS
from programs import Programs, expect_equal

DEADLINE_S = 60  # the shortest that a node accepts
ERASE = f"--erase-within={DEADLINE_S}s"
TOPIC = "erased"


class Erasing(TypedDict):
    needed: list[dict[str, object]]  # `needed`; the first erasure has written these messages again
    finished: str  # in hexadecimal: a finished body that is still in the files


def is_in_files(folder: Path, body: bytes) -> bool:
    for path in folder.rglob("*"):
        with suppress(FileNotFoundError):
            if path.is_file() and path.name != "ballast" and body in path.read_bytes():
                return True
    return False


def wait_until_erased(folder: Path, body: bytes) -> None:
    wait_for("a finished body to leave the files", lambda: not is_in_files(folder, body), DEADLINE_S + PATIENCE_S, 0.5)


def needed(nodes: Nodes) -> list[dict[str, object]]:
    found = []
    for message in unfinished(nodes, TOPIC, "c"):
        fields = {name: message[name] for name in ("id", "timestamp", "body", "headers")}
        if message["state"] == "dead":
            fields["reason"] = message["failure"]["reason"]
        found.append(fields)
    return found


def publish_and_finish(nodes: Nodes) -> bytes:
    body = secrets.token_bytes(32)  # random, so that no compression hides the body
    post(nodes, f"/pub?topic={TOPIC}", body)
    settle_next(nodes, TOPIC, "finish")
    return body


def record(programs: Programs, case: Case, folder: Path) -> Erasing:
    nodes = Nodes(programs, case, folder, ERASE)
    channels = {"c": {"http_receive": "on", "max_attempts": "3"}}
    act(nodes, "configure_topic", TOPIC, settings={"compression": "off", "max_defer": "49d"}, channels=channels)
    path = f"/pub?topic={TOPIC}&{query(UNUSUAL)}"
    post(nodes, path, b"dead")
    settle_next(nodes, TOPIC, "bury", reason="declined")
    post(nodes, path, b"retried")
    settle_next(nodes, TOPIC, "retry", delay="720h")
    post(nodes, f"{path}&defer={LONG_DELAY_MS}", b"deferred")
    messages = needed(nodes)
    expect_equal("the number of needed messages", len(messages), 3)
    wait_until_erased(folder, publish_and_finish(nodes))
    finished = publish_and_finish(nodes)
    nodes.end(signal.SIGKILL)
    return Erasing(needed=messages, finished=finished.hex())


def compare(programs: Programs, case: Case, folder: Path, expected: Erasing) -> str:
    finished = bytes.fromhex(expected["finished"])
    check(is_in_files(folder, finished), "the release's files lack the finished body")
    nodes = Nodes(programs, case, folder, ERASE)
    wait_until_erased(folder, finished)
    nodes.end()
    nodes = Nodes(programs, case, folder, ERASE)
    expect_equal("the needed messages", needed(nodes), expected["needed"])
    nodes.end()
    return f"{len(expected['needed'])} messages"
