"""The part of the survey that runs three nodes with `up`."""

import json
import os
import signal
from functools import partial

from harness.ports import port_of
from harness.waiting import attempts, wait_for

from client import Connection, serves
from programs import LOW_WATERMARKS, wait_for_json
from survey import Survey

BASE_PORT = 28500


def status(survey: Survey, what: str, code: int, *flags: str) -> None:
    """Waits for `status` to notice the state of the cluster, and notes that answer."""

    def has_code() -> bool:
        result = survey.run("nsquorum", "status", "--json", *flags)
        if result.returncode == code:
            survey.add(f"exit status of {what}: {code}")
            survey.json_fields("status --json", json.loads(result.stdout))
        return result.returncode == code

    wait_for(f"`status` of {what} to end with {code}", has_code)


def gauges(survey: Survey, ports: list[int]) -> None:
    """Waits for the recorded gauges, because a timer sets some of them. The comparison names those that stay away."""
    awaited = {fact for fact in survey.awaited if fact.startswith("metric ") and fact.endswith(" is gauge")}
    for _ in attempts():
        for port in ports:
            survey.metrics(port)
        if awaited <= survey.facts:
            return


def three_nodes(survey: Survey) -> None:
    """Comes after the other parts that read metrics, because it waits for all gauges that are still missing."""
    up = survey.start("nsquorum", "up", "--dir=up", f"--base-port={BASE_PORT}", "--no-restart", "--", *LOW_WATERMARKS)
    listing = survey.directory / "up" / "cluster.json"
    listed = wait_for_json(listing)
    survey.json_fields("cluster.json", listed)
    nodes = listed["nodes"]
    tcp, http = ([port_of(node[kind]) for node in nodes] for kind in ("tcp", "http"))
    for node, port in zip(nodes, http, strict=True):
        wait_for(f"/ping of node {node['id']}", partial(serves, port))
        for kind in ("tcp", "http", "lookup_tcp", "lookup_http", "peer"):
            survey.add(f"port up {kind} of node {node['id']}: --base-port + {port_of(node[kind]) - BASE_PORT}")
    _clients = survey.traffic(tcp[1], tcp[2])
    for port in tcp:
        Connection(port).request("PUB u", b"x")
    status(survey, "three", 0, "--dir=up", "--all")
    gauges(survey, http)
    for node, what, code in ((nodes[2], "two of three", 3), (nodes[1], "one of three", 4)):
        os.kill(node["pid"], signal.SIGKILL)
        status(survey, what, code, "--http-address", nodes[0]["http"])
    survey.metrics(http[0])
    survey.stop("up with dead nodes", up)
