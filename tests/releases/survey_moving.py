"""The parts of the survey that try set-ups, key faults, `restore --topic` and a forwarding node (the host)."""

import json

from harness.waiting import wait_for

import survey_routes
from client import Connection, ask, get, receive
from programs import serve_arguments
from survey import Survey

TCP, HTTP = 28700, 28701
HOST_TCP, HOST_HTTP = 28710, 28711
AT_SERVER = ["--server", f"127.0.0.1:{HTTP}"]
AT_HOST = ["--server", f"127.0.0.1:{HOST_HTTP}"]
FORWARD = ["--forward-to", f"http://127.0.0.1:{HTTP}"]
COMMANDS = """
    key release m --id 0000000000000001 --yes, key release m --id 0000000000000001 --force --yes,
    topic set m order_key=json:/key, find m a1
"""
RESTORING = """
    backup --to saved, restore --from saved --topic m, restore --from saved --topic none,
    restore --from saved --topic m --as copy --dry-run, restore --from saved --topic m --as copy
"""


def settle(survey: Survey) -> None:
    """Leaves message 1 finished."""
    web = "topic=m&channel=web"
    for fields in ({"action": "return"}, {"action": "finish"}, {"action": "retry", "delay": "9d"}):
        (message,) = receive(HTTP, web, 1)
        request = {"items": [{"receipt": message["receipt"], **fields}]}
        answer = json.loads(ask(HTTP, "POST", f"/settle?{web}", json.dumps(request).encode()).body)
        survey.add(f"route moving POST /settle of {fields['action']}: {answer['results']}")
        survey.json_fields("moving /settle", answer)


def moving(survey: Survey) -> None:
    survey.serve(HTTP, "nsquorum", *serve_arguments("data", TCP))
    wait_for("the first figures", lambda: b'"missing_nodes":[]' in get(HTTP, "/api/v1/topics"))
    survey.actions(HTTP, survey_routes.MOVING_ACTIONS)
    survey.routes("moving", HTTP, survey_routes.MOVING_PUBLISH)
    settle(survey)
    wait_for("the problem key_faults", lambda: b'"key_faults"' in get(HTTP, "/api/v1/problems"))
    survey.add("problem key_faults is reported")
    survey.json_commands(COMMANDS, *AT_SERVER)
    survey.json_commands("tail m web -n 1, tail m web -n 1 --consume", *AT_SERVER)
    survey.json_commands(RESTORING, *AT_SERVER)
    survey.routes("admin moving", HTTP, survey_routes.MOVING_ADMIN)
    survey.metrics(HTTP)


def forwarding(survey: Survey) -> None:
    def backlog() -> bytes:
        return ask(HOST_HTTP, "GET", "/messages?topic=keyed&channel=forward").body

    cluster = survey.serve(HTTP, "nsquorum", *serve_arguments("data", TCP))
    survey.must_run("topic", "set", "keyed", "dedup_key=given", *AT_SERVER)
    host = survey.serve(HOST_HTTP, "nsquorum", *serve_arguments("host", HOST_TCP), *FORWARD, "--node-name", "host")
    survey.exit_code("node check of an empty host", "node", "check", "host", *AT_HOST)
    survey.routes("host", HOST_HTTP, survey_routes.HOST)
    survey.tcp_answer("SUB at a host", Connection(HOST_TCP), "SUB keyed c", None)
    wait_for("a dead letter at the host", lambda: b'"dead"' in backlog())
    survey.json_commands("dead list keyed forward, node check host, dead discard keyed forward --all --yes", *AT_HOST)
    survey.metrics(HTTP)
    survey.stop("serve", cluster)
    survey.routes("cut-off host", HOST_HTTP, survey_routes.HOST)
    survey.exit_code("node check of a host with a backlog", "node", "check", "host", *AT_HOST)
    survey.metrics(HOST_HTTP)
    survey.stop("serve --forward-to with a backlog", host)
    survey.exit_code("serve --forward-to in a cluster's directory", *serve_arguments("data", HOST_TCP), *FORWARD)
