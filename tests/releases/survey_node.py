"""The parts of the survey that run one node: as `serve`, as `nsqd`, and on the default ports."""

import json
import re
import signal
import socket
from collections import Counter
from contextlib import suppress
from pathlib import Path

from harness.nsq_tcp import Closed
from harness.processes import PATIENCE_S
from harness.waiting import wait_for

import survey_routes
from client import Connection, Refused, ask, metric
from programs import LOW_WATERMARKS, SMALL_BUDGET, serve_arguments, wait_for_json
from survey import Survey

TCP, HTTP, LOOKUP_TCP, LOOKUP_HTTP = range(28000, 28004)
AT_TCP = ["--nsqd-tcp-address", f"127.0.0.1:{TCP}"]
AT_HTTP = ["--http-address", f"127.0.0.1:{HTTP}"]


def cause_checkpoint(producer: Connection, topic: str) -> None:
    for _ in range(4):
        producer.request(f"PUB {topic}", b"x" * 900_000)
    wait_for("a checkpoint", lambda: metric(HTTP, "nsquorum_checkpoints_total"))


def tcp_limits(survey: Survey) -> None:
    for kib in (1, 64):
        with suppress(Refused, Closed):
            Connection(TCP, padding="x" * (kib << 10)).close()
            survey.add(f"tcp IDENTIFY of {kib} KiB is taken")
    survey.tcp_answer("PUB to a wrong name", Connection(TCP), "PUB a!b", b"x")


def client_commands(survey: Survey, server_pid: int) -> None:
    survey.exit_code("pub", "pub", "cli", "hello", *AT_TCP)
    printed = survey.exit_code("tail --consume", "tail", "cli", "--channel", "c", "-n", "1", "--consume", *AT_TCP)
    survey.add(f"text tail prints {printed!r}")
    survey.add("text status begins with " + survey.exit_code("status", "status", *AT_HTTP)[:2])
    short = ["--seconds", "0.3", "--warm-up", "0", "--raw-seconds", "0.05", "--drain-messages", "100", "--size", "16"]
    survey.exit_code("bench", "bench", *AT_TCP, *AT_HTTP, f"--server-pid={server_pid}", *short, "--json", "bench.json")
    survey.json_fields("bench --json", json.loads((survey.directory / "bench.json").read_text()))
    for noun in ("node", "topic"):
        for line in survey.exit_code(f"{noun} list", noun, "list", "--json", *AT_HTTP).splitlines():
            survey.json_fields(f"{noun} list --json", json.loads(line))


def statsd_names(survey: Survey, statsd: socket.socket) -> None:
    """Reads until a name has come three times, so that one whole report lies between."""
    statsd.settimeout(PATIENCE_S)
    seen: Counter[str] = Counter()
    while max(seen.values(), default=0) < 3:
        for line in statsd.recv(65536).decode().split():
            if re.match(r"P\.(mem\.|topic\.t\.)", line):
                seen[re.sub(r":[^|]*", "", line)] += 1
    survey.facts |= {f"statsd {name}" for name in seen}


def running_node(survey: Survey) -> None:
    flags = ["--ports-file=ports.json", "--e2e-processing-latency-percentile=0.5", *SMALL_BUDGET]
    flags += ["--statsd-address=127.0.0.1:28010", "--statsd-interval=1s", "--statsd-prefix=P"]
    flags += ["--topology-zone=z", "--topology-aware-consumption"]
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as statsd:
        statsd.bind(("127.0.0.1", 28010))
        node = survey.serve(HTTP, "nsquorum", *serve_arguments("data", TCP), *flags)
        ports_file = survey.directory / "ports.json"
        survey.json_fields("--ports-file", wait_for_json(ports_file))
        producer, _consumer = survey.traffic(TCP, TCP)
        cause_checkpoint(producer, "checkpointed")
        statsd.setblocking(False)
        with suppress(BlockingIOError):
            while statsd.recv(65536):  # the reports so far lack the traffic
                pass
        statsd_names(survey, statsd)
        tcp_limits(survey)
        survey.routes("node", HTTP, survey_routes.NODE + survey_routes.CONFIG)
        survey.routes("lookup", LOOKUP_HTTP, survey_routes.LOOKUP)
        client_commands(survey, node.pid)
        survey.exit_code("serve in a used directory", *serve_arguments("data", 28040))
        survey.exit_code("serve on a used port", *serve_arguments("other", TCP))
        survey.exit_code("verify of a running node", "verify", "data")
        survey.exit_code("repair of a running node", "repair", "data")
        survey.metrics(HTTP)
        survey.stop("serve", node)


def directory_commands(survey: Survey) -> None:
    node = survey.serve(HTTP, "nsquorum", *serve_arguments("data", TCP), *SMALL_BUDGET)
    producer, _consumer = survey.traffic(TCP, TCP)
    cause_checkpoint(producer, "t")
    survey.exit_code("backup", "backup", "--to", "backups", *AT_HTTP)
    survey.stop("serve", node, signal.SIGINT)
    survey.exit_code("restore", "restore", "--from", "backups", "--data-path", "restored")
    report = survey.exit_code("verify --json", "verify", "data", "--json", "--messages")
    survey.json_fields("verify --json", json.loads(report))
    survey.add("text verify ends with " + survey.exit_code("verify", "verify", "data").splitlines()[-1])
    survey.exit_code("repair", "repair", "data")
    files = (path for path in (survey.directory / "data/db").iterdir() if path.suffix in (".log", ".sst", ".blob"))
    with open(max(files, key=lambda path: path.stat().st_size), "r+b") as largest:
        largest.seek(1000)
        largest.write(b"damage")
    report = survey.exit_code("verify of damaged data", "verify", "data", "--json")
    survey.json_fields("verify --json", json.loads(report))


def nsq_names(survey: Survey) -> None:
    (survey.directory / "data").mkdir()
    addresses = [f"-tcp-address=127.0.0.1:{LOOKUP_TCP}", f"-http-address=127.0.0.1:{LOOKUP_HTTP}"]
    lookupd = survey.serve(LOOKUP_HTTP, "nsqlookupd", *addresses)
    addresses = [f"-tcp-address=127.0.0.1:{TCP}", f"-http-address=127.0.0.1:{HTTP}", "-broadcast-address=127.0.0.1"]
    nsqd = survey.serve(HTTP, "nsqd", "-data-path=data", *addresses, f"-lookupd-tcp-address=127.0.0.1:{LOOKUP_TCP}")
    _clients = survey.traffic(TCP, TCP)
    wait_for("the registration of t/c", lambda: b'"c"' in ask(LOOKUP_HTTP, "GET", "/channels?topic=t").body)
    survey.routes("nsqd", HTTP, survey_routes.NODE)
    survey.routes("nsqlookupd", LOOKUP_HTTP, survey_routes.LOOKUP)
    survey.metrics(HTTP)
    survey.stop("nsqd", nsqd)
    survey.stop("nsqlookupd", lookupd)


def listening_ports() -> set[int]:
    tables = (path.read_text() for path in (Path("/proc/net/tcp"), Path("/proc/net/tcp6")) if path.exists())
    rows = (line.split() for table in tables for line in table.splitlines())
    return {int(row[1].rpartition(":")[2], 16) for row in rows if row[3] == "0A"}


def default_ports(survey: Survey) -> None:
    """Needs a private network: on a shared network these ports may belong to a real server."""
    for command, http_port in (("nsqlookupd", 4161), ("nsqd", 4151), ("nsquorum serve", 4151)):
        name, *words = command.split()
        (survey.directory / name).mkdir()
        server = survey.serve(http_port, name, *words, *(LOW_WATERMARKS if words else []), cwd=survey.directory / name)
        survey.facts |= {f"default-port {command} listens on {port}" for port in listening_ports()}
        for client in ("pub t x", "tail t -n 1", "status") if words else ():
            if survey.run("nsquorum", *client.split()).returncode == 0:
                survey.add(f"default-port {client.split()[0]} finds a node without flags")
        server.terminate()
        server.wait(PATIENCE_S)
