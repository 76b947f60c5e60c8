"""Starts one node with the topics and channels that the questions name."""

import contextlib
import os
import signal
import tempfile
from dataclasses import dataclass
from pathlib import Path

from harness.checks import check
from harness.nodes import Node, StockServer
from harness.ports import OFFSETS, port_of
from harness.waiting import wait_for

from auth_server import running_auth_server
from session import Session

BINARY = os.environ["NSQUORUM_BIN"]
# Nodes take settings from these variables.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("NSQUORUM_")}
SMALL_NODE = ["--worker-threads=1", "--disk-refuse-publishes-below=64MiB", "--disk-refuse-all-below=32MiB"]


@dataclass(frozen=True)
class Site:
    # By the harness's kinds of port. nsqd has only "tcp" and "http".
    ports: dict[str, int]
    credentials: Path


def start_node(stack, folder, flags, credentials):
    node = Node(BINARY, folder)
    stack.callback(node.ports.close)
    node.start(flags, cwd=credentials, env=ENVIRONMENT)
    stack.callback(node.process.stop, signal.SIGKILL)
    node.until_serving()
    return Site({kind: node.ports.port(kind) for kind in OFFSETS}, credentials)


def start_nsqd(stack, folder, flags, credentials):
    (folder / "nsqd").symlink_to(BINARY)
    (folder / "data").mkdir()
    command = [folder / "nsqd", f"--data-path={folder / 'data'}", "--broadcast-address=127.0.0.1", *flags]
    nsqd = StockServer("nsqd", command, folder / "nsqd.log", env=ENVIRONMENT)
    stack.callback(nsqd.stop, signal.SIGKILL)
    return Site({"tcp": port_of(nsqd.tcp), "http": port_of(nsqd.http)}, credentials)


def fill(admin):
    def post(target, body=b""):
        status, answer = admin.http("POST", target, body)
        check(status == 200, f"POST {target}: {status} {answer}")

    def lists_show_all():
        _, channels = admin.http("GET", "/api/v1/channels")
        return all(name in channels for name in ('"ours"', '"theirs"', '"x"'))

    wait_for("the node to be ready", lambda: admin.http("GET", "/ready")[0] == 200)
    post("/channel/configure?topic=ours&channel=c&max_attempts=5")
    post("/channel/create?topic=ours&channel=x")
    post("/channel/configure?topic=theirs&channel=c&max_attempts=5")
    post("/topic/publish?topic=ours", b"hello")
    post("/topic/publish?topic=theirs", b"hello")
    wait_for("the lists to show the channels", lists_show_all)


@contextlib.contextmanager
def running_site(setup, credentials):
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=credentials)))
        flags = setup.flags.format(auth=stack.enter_context(running_auth_server())).split()
        start = start_nsqd if setup.program == "nsqd" else start_node
        site = start(stack, folder, [*SMALL_NODE, *flags], credentials)
        with Session(site, setup.admin) as admin:
            fill(admin)
        yield site
