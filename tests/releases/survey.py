"""Turns what the program answers into facts: lines of text that can be compared between releases."""

import json
import re
import signal
from pathlib import Path
from typing import Any

from harness.processes import PATIENCE_S, Server
from harness.waiting import wait_for

from client import Connection, Refused, ask, batch, get, serves
from programs import Programs

PORTS = range(28000, 29000)
JSON_TYPES = {bool: "boolean", int: "number", float: "number", str: "string", list: "array", dict: "object"}
# Whether these fields are null, or these lists are empty, depends on when the node last measured.
SAMPLED = re.compile(r"(_per_second|_p99_seconds|done_in_seconds|full_in_seconds|\.(since|trend|events|series\.\w+))$")
Route = tuple[str, str, bytes | None]  # method, path, body


class Survey(Programs):
    """One part of the survey, in a working directory of its own. It adds to a set of facts."""

    def __init__(self, directory: Path, facts: set[str], awaited: set[str]) -> None:
        super().__init__(directory)
        self.facts = facts
        self.awaited = awaited  # recorded facts; a part waits for those that appear only after a while
        self.add = facts.add

    def exit_code(self, what: str, *arguments: str, name: str = "nsquorum") -> str:
        """Runs a command, notes its exit code, and returns its output."""
        result = self.run(name, *arguments)
        self.add(f"exit {what}: {result.returncode}")
        return result.stdout

    def json_command(self, command: str, *more: str) -> list[Any]:
        """Runs a command with --json, and notes its exit code and fields. `more` is left out of the facts."""
        output = self.exit_code(command, *command.split(), *more, "--json")
        rows = [json.loads(line) for line in output.splitlines()]
        for row in rows:
            self.json_fields(f"admin {command} --json", row)
        return rows

    def json_commands(self, listed: str, *more: str) -> None:
        """Calls `json_command` for each command of a list with commas."""
        for command in listed.split(","):
            self.json_command(command.strip(), *more)

    def serve(self, http_port: int, name: str, *arguments: str, cwd: Path | None = None) -> Server:
        server = self.start(name, *arguments, cwd=cwd)
        wait_for(f"/ping on port {http_port}", lambda: serves(http_port))
        return server

    def stop(self, what: str, server: Server, how: signal.Signals = signal.SIGTERM) -> None:
        server.send_signal(how)
        self.add(f"exit {what} on {how.name}: {server.wait(PATIENCE_S)}")

    def json_fields(self, what: str, value: object, path: str = "") -> None:
        if what.startswith(("admin ", "topic list")) and SAMPLED.search(path):
            value = None
        if isinstance(value, dict):
            for key, inner in value.items():
                self.json_fields(what, inner, f"{path}.{key if key.isidentifier() else '*'}")
        elif isinstance(value, list):
            for inner in value:
                self.json_fields(what, inner, path + "[]")
        if path:
            self.add(f"json {what} {path}")
            if value is not None:
                self.add(f"json {what} {path} is {JSON_TYPES[type(value)]}")

    def routes(self, server: str, port: int, routes: list[Route], token: str = "") -> None:
        for method, path, body in routes:
            status, content_type, answer, _ = ask(port, method, path, body, token)
            is_json = content_type == "application/json"
            code = "code" if path.startswith("/api/") else "message"
            said = json.loads(answer).get(code, "") if status >= 400 and is_json else content_type
            if said == "NOT_FOUND":
                continue
            self.add(f"route {server} {method} {path}: {status} {said}".rstrip())
            if status == 200 and content_type.endswith("json") and not path.endswith("/openapi.json"):
                for document in [answer] if is_json else answer.splitlines():
                    self.json_fields(f"{server} {path.partition('?')[0]}", json.loads(document))

    def tcp_answer(self, what: str, client: Connection, line: str, body: bytes | None) -> None:
        """Notes the answer to a command, or the code of its refusal."""
        try:
            self.add(f"tcp {what}: {client.request(line, body).decode()}")
        except Refused as refusal:
            self.add(f"tcp {what}: {str(refusal).split()[0]}")

    def actions(self, port: int, fields_by_kind: dict[str, dict[str, object]]) -> None:
        """Previews each action, and then sends it with the preview's `as_of`."""
        for kind, fields in fields_by_kind.items():
            answer: dict[str, object] = {}
            for what, dry_run in ((f"preview {kind}", True), (f"action {kind}", False)):
                action = {"kind": kind, "dry_run": dry_run, "as_of": answer.get("as_of"), "reason": "survey", **fields}
                status, _, body, _ = ask(port, "POST", "/api/v1/actions", json.dumps(action).encode())
                answer = json.loads(body)
                self.add(f"{what}: {status} {answer.get('code', '')}".rstrip())
                self.json_fields(what, answer)

    def metrics(self, port: int, token: str = "") -> None:
        names = set()
        for line in ask(port, "GET", "/metrics", token=token).body.decode().splitlines():
            if line.startswith("# TYPE"):
                name, kind = line.split()[2:]
                names.add(name)
                self.facts |= {f"metric {name}", f"metric {name} is {kind}"}
            elif sample := re.match(r"(\w+)\{(.*)\}", line):
                name = sample[1] if sample[1] in names else sample[1].rpartition("_")[0]  # _bucket, _sum, _count
                self.facts |= {f"metric {name} has label {label}" for label in re.findall(r'(\w+)="', sample[2])}

    def advice(self, port: int, code: str) -> None:
        """Waits until the node gives this advice, and notes its fields."""

        def given() -> list[Any]:
            status = json.loads(get(port, "/cluster/status"))
            return [advice for advice in status["advice"] if advice["code"] == code]

        self.json_fields(f"advice {code}", wait_for(f"the advice {code}", given)[0])
        self.add(f"advice {code} is given")

    def traffic(self, producer_port: int, consumer_port: int) -> tuple[Connection, Connection]:
        """Gives t/c a timeout, a FIN, a TOUCH, a REQ and a deferred message. Returns the open clients, for /stats."""
        producer = Connection(producer_port)
        self.json_fields("IDENTIFY", producer.features)
        slow = Connection(consumer_port, msg_timeout=1000)
        slow.subscribe("t", "c", 1)
        producer.request("PUB t", b"a")
        for _ in range(2):
            slow.message()
        slow.close()
        consumer = Connection(consumer_port, topology_zone="z")
        consumer.subscribe("t", "c", 3)
        producer.request("MPUB t", batch([b"b", b"c"]))
        finished, deferred, requeued = (consumer.message() for _ in range(3))
        consumer.finish(finished)
        consumer.send(f"TOUCH {deferred.id:016x}")
        consumer.requeue(deferred, 1_800_000)
        consumer.requeue(requeued, 0)
        consumer.finish(consumer.message())
        consumer.send("RDY 0")
        return producer, consumer
