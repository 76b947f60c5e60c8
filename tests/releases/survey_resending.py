"""The part of the survey that tries a forwarding node (the host) with copies, its reports, and its drain."""

import json

from harness.waiting import wait_for

import survey_routes
from client import ask, get
from programs import expect_equal, serve_arguments
from survey import Survey
from survey_routes import OTHER_ID

TCP = 28800
HTTP = 28801
HOST_TCP = 28810
HOST_HTTP = 28811
AT_SERVER = ["--server", f"127.0.0.1:{HTTP}"]
AT_HOST = ["--server", f"127.0.0.1:{HOST_HTTP}"]
KEEP = ["--forward-keep", "48h"]
FORWARD = ["--forward-to", f"http://127.0.0.1:{HTTP}", "--node-name", "web1", *KEEP]
COMMANDS = f"""
    hosts list, hosts forget web1, hosts adopt {OTHER_ID}, hosts adopt none, backup --to saved,
    restore --from saved --topic t --as copy --paused --no-resend
"""
# Of a host with trouble, so that the cluster gives advice. The fields are in crates/api/src/host_report.rs.
REPORT = {
    "directory": OTHER_ID,
    "name": "gone",
    "keeps": True,
    "holdings": {
        "waiting": 3,
        "is_behind": True,
        "dead_letters": 0,
        "incomplete_topics": ["t"],
        "stranded_at": [],
        "has_copies": True,
        "is_erase_overdue": False,
    },
    "cluster_processes": [],
    "processes": [],
    "refused_channels": [{"topic": "t", "channel": "none"}],
    "stops": False,
}


def resending(survey: Survey) -> None:
    host_arguments = serve_arguments("host", HOST_TCP)
    survey.exit_code("serve --forward-keep without --forward-to", *host_arguments, *KEEP)
    cluster = survey.serve(HTTP, "nsquorum", *serve_arguments("data", TCP))
    host = survey.serve(HOST_HTTP, "nsquorum", *host_arguments, *FORWARD, "--forward-drain", "30s")
    ask(HOST_HTTP, "POST", "/pub?topic=t", b"x")
    survey.exit_code("node check --wait of a host with copies", "node", "check", "--wait", "30s", *AT_HOST)
    wait_for("the host's report", lambda: b'"keeps":true' in get(HTTP, "/api/v1/hosts"))

    answer = ask(HTTP, "POST", "/forward/report", json.dumps(REPORT).encode())
    expect_equal("the status of a host's report", answer.status, 200)
    survey.routes("admin resending", HTTP, survey_routes.RESENDING)
    for code in ("resend_incomplete", "channel_refused"):
        survey.advice(HTTP, code)
    wait_for("the gauge of hosts", lambda: b"nsquorum_hosts{" in get(HTTP, "/metrics"))
    wait_for("the gauge of advice", lambda: b"nsquorum_advice{" in get(HTTP, "/metrics"))
    survey.metrics(HTTP)
    survey.actions(HTTP, survey_routes.RESENDING_ACTIONS)
    survey.json_commands(COMMANDS, *AT_SERVER)

    survey.stop("serve --forward-drain without a backlog", host)
    survey.exit_code("serve without --forward-to in a directory with copies", *host_arguments)
    survey.stop("serve", cluster)
    host = survey.serve(HOST_HTTP, "nsquorum", *host_arguments, *FORWARD, "--forward-drain", "1s")
    ask(HOST_HTTP, "POST", "/pub?topic=t", b"x")
    survey.stop("serve --forward-drain with a backlog", host)
