"""Usage: tests/run tests/manual/tutorial/main.py [PAGE...]

Follows README.md, docs/tutorial.md and docs/failures.md, or the named ones among them, each in an empty folder.

In a `console` block, a line with `$` is a command, `^C` stops the cluster, and the other lines are the output.
`…` stands for a part of a line or, on its own, for any lines. Times and the names of leaders may differ.
If a paragraph has an address of the web console, that page must show the paragraph's bold phrases.
The README's Python application then runs unchanged.
"""

import contextlib
import html
import os
import re
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from harness import network
from harness.checks import Failed, named_if_slow, print_repeat
from harness.processes import Server
from harness.repository import ROOT
from harness.waiting import attempts

BINARY = Path(os.environ["NSQUORUM_BIN"])
PAGES = ["README.md", "docs/tutorial.md", "docs/failures.md"]
# Only a failing run waits this long.
DEADLINE_S = 120
READ_ONLY = ("nsquorum peek ", "nsquorum dead list ", "nsquorum find ", "nsquorum status", "leader=")
TIME = r"\d{4}-\d\d-\d\dT[\d:.]+Z"


def eventually(check: Callable[[], None]) -> None:
    """Waits until a check that changes nothing passes."""
    for _ in attempts(DEADLINE_S, pause_s=0.3):
        with contextlib.suppress(Failed):
            return check()
    check()


class Reader:
    """A reader's two terminals: one runs the cluster, the other takes the commands."""

    def __init__(self, home: Path):
        self.folder = home / "empty"
        self.folder.mkdir()
        (home / "nsquorum").symlink_to(BINARY)
        # As on a terminal, curl shows no progress meter.
        (home / ".curlrc").write_text("no-progress-meter\n")
        self.variables = {
            "HOME": str(home),
            "PATH": f"{home}:/usr/bin:/bin",
            "NSQUORUM_TIMEOUT": "60s",
            "NSQUORUM_PUBLISH_TIMEOUT": "60s",
        }
        self.saved_variables = home / "variables"
        self.log = home / "up.log"
        self.cluster = None
        self.leader_on_page = None

    def pattern_of(self, part: str) -> str:
        if part == "…":
            return ".*"
        if re.fullmatch(TIME, part):
            return TIME
        if self.leader_on_page and re.fullmatch(r"node-\d", part):
            is_leader = "=" if part == self.leader_on_page else "!"
            return rf"(?{is_leader}{re.escape(self.variables['leader'])})node-\d"
        return re.escape(part)

    def compare(self, output: str, expected: str) -> None:
        pattern = "".join(
            r"(.*\n)*" if line == "…\n" else "".join(map(self.pattern_of, re.split(rf"(…|{TIME}|node-\d)", line)))
            for line in expected.splitlines(keepends=True)
        )
        if not re.fullmatch(pattern, output):
            raise Failed(f"the page says\n{expected}but the output is\n{output}")

    def run(self, command: str) -> str:
        """Returns both output streams. Shell variables last until the next command."""
        script = f"trap 'env -0 >\"$0\"' EXIT; {command}"
        done = subprocess.run(
            ["timeout", str(DEADLINE_S), "bash", "-ac", script, self.saved_variables],
            cwd=self.folder,
            env=self.variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            encoding="utf-8",
        )
        if done.returncode != (3 if done.stdout.startswith("DEGRADED") else 0):
            raise Failed(f"`{command}` exited with {done.returncode}:\n{done.stdout}")
        self.variables = dict(entry.split("=", 1) for entry in self.saved_variables.read_text().split("\0")[:-1])
        del self.variables["SHLVL"]
        return done.stdout

    def start_cluster(self, command: str, expected: str) -> None:
        self.log.unlink(missing_ok=True)
        shell = ["bash", "-c", f"exec {command}"]
        self.cluster = Server(f"`{command}`", shell, self.log, cwd=self.folder, env=self.variables)
        eventually(lambda: self.compare(self.log.read_text(), expected))

    def stop_cluster(self) -> None:
        if self.cluster:
            self.cluster.send_signal(signal.SIGINT)
            self.cluster.wait(DEADLINE_S)

    def enter(self, command: str, expected: str) -> None:
        print(f"$ {command}", flush=True)
        if command.startswith("leader="):
            self.leader_on_page = expected.strip()
        if command.startswith("nsquorum up"):
            self.start_cluster(command, expected)
        elif command == "^C":
            self.stop_cluster()
            self.compare(self.log.read_text(), expected)
        elif command.startswith(READ_ONLY):
            eventually(lambda: self.compare(self.run(command), expected))
        else:
            self.compare(self.run(command), expected)

    def look(self, address: str, phrases: list[str]) -> None:
        def check() -> None:
            text = " ".join(html.unescape(re.sub(r"<[^>]*>", " ", self.run(f"curl -f '{address}'"))).split())
            if missing := [phrase for phrase in phrases if phrase not in text]:
                raise Failed(f"{address} lacks {missing}:\n{text}")

        print(address, phrases, flush=True)
        eventually(check)

    def run_first_application(self) -> None:
        print("$ python billing.py", flush=True)
        [program] = re.findall(r"(?ms)^```python\n(.*?)^```$", (ROOT / "README.md").read_text())
        application = Server("billing.py", [sys.executable, "-c", program], self.folder / "billing.log")
        booked = 'booked {"seller": "S1", "number": "RE-17", "customer": 4711}\n'
        eventually(lambda: self.compare(application.text(), booked))
        code = application.stop()
        if code != 0:
            raise Failed(f"billing.py exited with {code}: {application.text()}")
        self.compare(application.text(), booked)
        # Neither the invoice nor its retry is left.
        self.compare(self.run("nsquorum peek invoices billing --json"), "")

    def follow(self, page: str) -> None:
        parts = re.split(r"(?ms)^```console\n(.*?)^```$", (ROOT / page).read_text())
        if len(parts) == 1:
            raise Failed(f"{page} has no console block")
        for block, prose in zip(parts[1::2], parts[2::2], strict=True):
            for step in filter(None, re.split(r"(?m)^\$ ", block)):
                self.enter(*step.split("\n", 1))
            for paragraph in prose.split("\n\n"):
                if address := re.search(r"http://127\.0\.0\.1:\d+/console/[^>)]*", paragraph):
                    self.look(address[0], re.findall(r"\*\*(.+?)\*\*", paragraph.replace("\n", " ")))


def check_page(page: str) -> None:
    with tempfile.TemporaryDirectory(prefix="nsquorum-tutorial-") as home:
        reader = Reader(Path(home))
        try:
            if page != "docs/tutorial.md":
                # What `./dev up` runs after its build.
                reader.enter("nsquorum up", "…\nThe console: …\n…\n")
            reader.follow(page)
            if page == "README.md":
                reader.run_first_application()
        except Exception as error:
            print(f"FAILED: {page}: {error if isinstance(error, Failed) else repr(error)}")
            print_repeat("tests/run", "tests/manual/tutorial/main.py", page)
            sys.exit(1)
        finally:
            reader.stop_cluster()
    print(f"passed: {page}")


def main() -> None:
    pages = sys.argv[1:] or PAGES
    if not set(pages) <= set(PAGES):
        sys.exit(__doc__)
    network.enter_private()
    try:
        network.require_free(range(4150, 4371))
    except Failed as failure:
        print(f"NOT RUN: the tutorial: needs kernel feature network-namespaces, or {failure}")
        return
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    for page in pages:
        with named_if_slow(page):
            check_page(page)


if __name__ == "__main__":
    main()
