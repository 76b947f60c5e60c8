"""Runs the program under test, and waits for conditions."""

import os
import signal
import subprocess
import time
from collections.abc import Callable
from http.client import HTTPException
from pathlib import Path
from typing import Self, TypeVar

BINARY = Path(os.environ.get("NSQUORUM_BIN", "")).absolute()
# Only a failing run waits this long. No check is about speed.
DEADLINE_S = 60
# Lets a node run on a disk that is nearly full.
LOW_WATERMARKS = ["--disk-refuse-publishes-below", "64MiB", "--disk-refuse-all-below", "32MiB"]
# A node takes settings from these variables.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("NSQUORUM_")}

Process = subprocess.Popen[bytes]
T = TypeVar("T")


class Fault(Exception):
    """The program did not do what the check expects."""


def expect_equal(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise Fault(f"{what}: found {found}, expected {expected}")


def wait_for(what: str, condition: Callable[[], T | None]) -> T:
    """Returns the first true value of the condition. A port or file that is not ready counts as false."""
    end = time.monotonic() + DEADLINE_S
    while True:
        reason = ""
        try:
            if value := condition():
                return value
        except (OSError, HTTPException, ValueError) as error:
            reason = f": {error}"
        if time.monotonic() > end:
            raise Fault(f"waited {DEADLINE_S} s for {what}{reason}")
        time.sleep(0.1)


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
        self.started: list[Process] = []
        (directory / "bin").mkdir(parents=True)
        for name in ("nsquorum", "nsqd", "nsqlookupd"):
            (directory / "bin" / name).symlink_to(BINARY)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for process in self.started:
            process.terminate()  # `up` stops its nodes only if it gets the chance
        for process in self.started:
            try:
                process.wait(DEADLINE_S)
            except subprocess.TimeoutExpired:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()

    def run(self, name: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [str(self.directory / "bin" / name), *arguments],
            cwd=self.directory,
            env=ENVIRONMENT,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=2 * DEADLINE_S,
        )

    def must_run(self, *arguments: str) -> None:
        result = self.run("nsquorum", *arguments)
        if result.returncode != 0:
            said = "\n".join((result.stdout + result.stderr).splitlines()[-5:])
            raise Fault(f"`{' '.join(arguments)}` ends with {result.returncode}:\n{said}")

    def start(self, name: str, *arguments: str, cwd: Path | None = None) -> Process:
        with open(self.directory / "log", "ab") as log:
            process = subprocess.Popen(
                [str(self.directory / "bin" / name), *arguments],
                cwd=cwd or self.directory,
                env=ENVIRONMENT,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self.started.append(process)
        return process

    def wait_while_running(self, process: Process, what: str, condition: Callable[[], T | None]) -> T:
        def checked() -> T | None:
            if process.poll() is not None:
                raise Fault(f"the server ended with {process.returncode} during the wait for {what}")
            return condition()

        return wait_for(what, checked)

    def explain(self, error: Exception) -> str:
        """The error, and the last lines that the servers wrote."""
        log = self.directory / "log"
        last = log.read_text(errors="replace").splitlines()[-10:] if log.exists() else []
        return "\n    ".join([*f"{type(error).__name__}: {error}".splitlines(), *(f"log: {line}" for line in last)])
