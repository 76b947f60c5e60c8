"""Runs the program under test."""

import json
import multiprocessing
import os
import signal
import subprocess
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import Any, Self, TypeVar

from harness.checks import Failed
from harness.processes import PATIENCE_S, Server
from harness.waiting import wait_for

BINARY = Path(os.environ.get("NSQUORUM_BIN", "")).absolute()
# Lets a node run on a disk that is nearly full.
LOW_WATERMARKS = ["--disk-refuse-publishes-below", "64MiB", "--disk-refuse-all-below", "32MiB"]
# Brings a checkpoint after 2 MiB. As `nsqd`, the program has no such flag.
SMALL_BUDGET = ["--memory-budget", "8MiB"]
# A node takes settings from these variables.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("NSQUORUM_")}
# The checks mostly wait for elections and timers, so this may exceed the number of cores.
AT_A_TIME = 4

T = TypeVar("T")


def expect_equal(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise Failed(f"{what}: found {found}, expected {expected}")


def printed_json(server: Server) -> list[Any]:
    """The complete lines of JSON that a server has written so far."""
    return [json.loads(line) for line in server.text().splitlines(keepends=True) if line[0] + line[-1] == "{\n"]


def wait_for_json(path: Path) -> Any:
    """Reads a file that a server writes when it has started."""
    return json.loads(wait_for(path.name, lambda: path.exists() and path.read_text()))


def side_by_side(work: Callable[[str], T], names: list[str]) -> list[T]:
    """Uses processes, not threads, because a server that exits ends every wait in the process that started it."""
    pool = ProcessPoolExecutor(AT_A_TIME, multiprocessing.get_context("fork"))
    try:
        return list(pool.map(work, names))
    finally:
        pool.shutdown(cancel_futures=True)  # after a signal, each running process still ends its servers


def serve_arguments(data: str | Path, first_port: int) -> list[str]:
    """`serve` on five consecutive ports."""
    arguments = ["serve", "--data-path", str(data), "--broadcast-address", "127.0.0.1", *LOW_WATERMARKS]
    for port, name in enumerate(("tcp", "http", "lookup-tcp", "lookup-http", "peer"), first_port):
        arguments += [f"--{name}-address", f"127.0.0.1:{port}"]
    return arguments


class Programs:
    """The program under its three names, in one working directory. The end of `with` ends all that was started."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.environment = dict(ENVIRONMENT)
        self.started: list[Server] = []
        (directory / "bin").mkdir(parents=True)
        for name in ("nsquorum", "nsqd", "nsqlookupd"):
            (directory / "bin" / name).symlink_to(BINARY)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for server in self.started:
            server.terminate()  # `up` stops its nodes only if it gets the chance
        for server in self.started:
            try:
                server.wait(PATIENCE_S)
            except subprocess.TimeoutExpired:
                os.killpg(server.pid, signal.SIGKILL)
                server.wait()

    def run(self, name: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [str(self.directory / "bin" / name), *arguments],
            cwd=self.directory,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=2 * PATIENCE_S,
        )

    def must_run(self, *arguments: str, code: int = 0) -> str:
        """Runs `nsquorum`, requires the exit code, and returns the output."""
        result = self.run("nsquorum", *arguments)
        if result.returncode != code:
            said = "\n".join((result.stdout + result.stderr).splitlines()[-5:])
            raise Failed(f"`{' '.join(arguments)}` exits with {result.returncode}, expected {code}:\n{said}")
        return result.stdout

    def json_lines(self, *arguments: str) -> list[Any]:
        """Runs a command that must succeed, with --json."""
        return [json.loads(line) for line in self.must_run(*arguments, "--json").splitlines()]

    def start(self, name: str, *arguments: str, cwd: Path | None = None) -> Server:
        number = len(self.started) + 1
        server = Server(
            f"server {number} ({arguments[0] if name == 'nsquorum' else name})",
            [self.directory / "bin" / name, *arguments],
            self.directory / f"server-{number}.log",
            cwd=cwd or self.directory,
            env=self.environment,
            start_new_session=True,
        )
        self.started.append(server)
        return server

    def explain(self, error: Exception) -> str:
        """The error, and the last lines that the newest servers wrote."""
        lines = f"{type(error).__name__}: {error}".splitlines()
        for server in self.started[-3:]:
            lines += [f"{server.name}: {line}" for line in server.text().splitlines()[-5:]]
        return "\n    ".join(lines)
