"""The parts of the survey that try headers, `--key`, erasing, a drill, a held level and the stop hook's plain port."""

import json
from contextlib import closing

from harness.http_client import answers
from harness.repository import CERTIFICATE_FOLDER
from harness.waiting import wait_for

import survey_routes
from client import Connection, ask, get, receive
from programs import serve_arguments
from survey import Survey
from survey_routes import OTHER_ID

TCP = 28840
HTTP = 28841
HTTPS = 28845
AT_SERVER = ["--server", f"127.0.0.1:{HTTP}"]
RELEASE_LEVEL = 17  # the feature level of the recorded release
CHANNEL = "topic=h&channel=c"
COMMANDS = f"""
    peek h, dead show h c --key k1, dead show h c --key none, dead redrive h c --key k1,
    dead discard h c --key k2 --yes, channel retry h c --key k3, channel finish h c --key k3 --yes,
    pub t x --header a=b, pub t x --header a, hosts adopt {OTHER_ID} --resend
"""


def fail_messages(survey: Survey) -> None:
    """Makes dead letters of the keys k1 and k2, and lets k3 wait for a retry."""
    survey.must_run("topic", "set", "h", "dedup_key=given", "order_key=given", *AT_SERVER)
    survey.must_run("channel", "set", "h", "c", "http_receive=on", "max_attempts=3", *AT_SERVER)
    settlements = {"k1": {"action": "bury"}, "k2": {"action": "bury"}, "k3": {"action": "retry", "delay": "30m"}}
    for key, settlement in settlements.items():
        ask(HTTP, "POST", f"/pub?topic=h&dedup_key={key}&order_key={key}&header.a=b", b"x")
        (message,) = receive(HTTP, CHANNEL, 1)
        survey.json_fields("a received message with headers", message)
        items = [{"receipt": message["receipt"], **settlement}]
        ask(HTTP, "POST", f"/settle?{CHANNEL}", json.dumps({"items": items}).encode())


def publish_headers(survey: Survey) -> None:
    answer = ask(HTTP, "POST", "/pub?topic=t&header.a=1&header.b=2", b"x")
    for name in ("X-NSQ-Id", "X-NSQ-Headers"):
        survey.add(f"header {name} of a first publish with two headers: {answer.headers[name]}")
    with closing(Connection(TCP)) as producer:
        for line in ("PUB t?header.a=b", "PUB t?header.a!=b"):
            survey.tcp_answer(line, producer, line, b"x")
    survey.routes("admin headers", HTTP, survey_routes.HEADERS)


def erasing(survey: Survey) -> None:
    def erasure_times() -> dict[str, object]:
        topic = json.loads(get(HTTP, "/api/v1/topic?topic=h"))
        return {name: value for name, value in topic.items() if "erased_within" in name and value}

    for deadline in ("1m", "59s"):
        flags = ["--check", "--erase-within", deadline]
        survey.exit_code(f"serve {' '.join(flags)}", *serve_arguments("checked", TCP + 10), *flags)
    survey.json_fields("erasing /api/v1/topic", wait_for("the topic's erasure times", erasure_times))
    wait_for("the gauge of erasures", lambda: b"\nnsquorum_erasure_age_seconds " in get(HTTP, "/metrics"))
    wait_for("the gauge of affected topics", lambda: b"nsquorum_affected{" in get(HTTP, "/metrics"))
    survey.metrics(HTTP)


def applications(survey: Survey) -> None:
    node = survey.serve(HTTP, "nsquorum", *serve_arguments("data", TCP), "--erase-within", "7d")
    fail_messages(survey)
    publish_headers(survey)
    erasing(survey)
    survey.json_commands(COMMANDS, *AT_SERVER)
    survey.must_run("backup", "--to", "saved", *AT_SERVER)
    survey.stop("serve --erase-within", node)

    survey.json_command("restore --drill --from saved --data-path drill")
    survey.serve(HTTP, "nsquorum", *serve_arguments("drill", TCP), "--erase-within", "7d")
    survey.routes("admin drill", HTTP, survey_routes.DRILL)
    survey.advice(HTTP, "drill")


def held_level(survey: Survey) -> None:
    hold = f"--hold-feature-level={RELEASE_LEVEL}"
    survey.serve(HTTP, "nsquorum", *serve_arguments("data", TCP), hold)
    survey.add(f"feature level under {hold}: {json.loads(get(HTTP, '/cluster/status'))['feature_level']}")
    survey.advice(HTTP, "level_held")
    survey.routes("held", HTTP, survey_routes.HELD)


def plain_node_check(survey: Survey) -> None:
    survey.exit_code("node check --wait without a node", "node", "check", "--wait", "1s", *AT_SERVER)
    certificate = [f"--tls-cert={CERTIFICATE_FOLDER / 'cert.pem'}", f"--tls-key={CERTIFICATE_FOLDER / 'key.pem'}"]
    tls = [*certificate, f"--https-address=127.0.0.1:{HTTPS}", "--tls-required=true"]
    survey.start("nsquorum", *serve_arguments("data", TCP), *tls, "--plain-node-check")
    wait_for("/ready", lambda: answers(f"127.0.0.1:{HTTP}", "/ready"))
    survey.exit_code("node check of a single node under --plain-node-check", "node", "check", *AT_SERVER)
    survey.routes("admin plain port", HTTP, survey_routes.PLAIN_PORT)
