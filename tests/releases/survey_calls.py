"""The parts of the survey that try calls, `Idempotency-Key`, `later`, and the guards that are on by default."""

import json

from harness.waiting import wait_for

import survey_routes
from client import Connection, ask, call, get, receive
from programs import serve_arguments
from survey import Survey

TCP = 28880
HTTP = 28881
AT_SERVER = ["--server", f"127.0.0.1:{HTTP}"]
CHANNEL = "topic=l&channel=c"
COMMANDS = """
    dead list l c --contains invoice, dead list l c --match 422, dead redrive l c --contains invoice --dry-run,
    dead discard l c --all, tail l none -n 1 --requeue, channel set l c given_up=drop, topic set l protect=on,
    channel set l c rate=100/s, channel set l c max_attempts=1, topic set l protect=off,
    backup --to saved --accept-partial
"""


def repeat_publishes(survey: Survey) -> None:
    messages = [("header.type=credit", b"a"), ("", b"b")]
    for what, is_retry in (("a call", False), ("its retry", True)):
        answer = ask(HTTP, "POST", "/publish?topic=t", call(b"1" * 16, messages, is_retry))
        fields = json.loads(answer.body)
        survey.add(f"route calls POST /publish of {what}: {answer.status} once={fields.get('once')}")
        survey.json_fields(f"/publish of {what}", fields)
    for route, header in (("/pub", "X-NSQ-Duplicate"), ("/mpub", "X-NSQ-Duplicates")):
        for _ in range(2):
            answer = ask(HTTP, "POST", f"{route}?topic=t", route.encode(), headers={"Idempotency-Key": "k"})
        survey.add(f"header {header} of {route} with a repeated Idempotency-Key: {answer.headers[header]}")
    count = len(get(HTTP, "/messages?topic=t").splitlines())
    survey.add(f"messages after two repeated publishes and a repeated call of two: {count}")


def put_back_and_fail(survey: Survey) -> None:
    """Leaves a dead letter."""
    ask(HTTP, "POST", "/pub?topic=l", b"invoice")
    for action in ("later", "retry", "retry"):
        (message,) = receive(HTTP, CHANNEL, 1)
        survey.json_fields("a received message", message)
        survey.json_fields("a listed message in flight", json.loads(get(HTTP, f"/messages?{CHANNEL}")))
        items = [{"receipt": message["receipt"], "action": action, "delay": "0s", "reason": "HTTP 422"}]
        answer = ask(HTTP, "POST", f"/settle?{CHANNEL}", json.dumps({"items": items}).encode())
        attempt = f"attempt {message['attempts']} with last_attempt={message.get('last_attempt')}"
        survey.add(f"route calls POST /settle of {action} at {attempt}: {json.loads(answer.body)['results']}")


def calls(survey: Survey) -> None:
    survey.serve(HTTP, "nsquorum", *serve_arguments("data", TCP))
    survey.must_run("channel", "set", "l", "c", "http_receive=on", "max_attempts=2", *AT_SERVER)
    repeat_publishes(survey)
    put_back_and_fail(survey)
    survey.routes("admin calls", HTTP, survey_routes.GROUPS)
    survey.json_commands(COMMANDS, *AT_SERVER)
    survey.routes("admin calls", HTTP, survey_routes.DISCARD_ALL)
    survey.tcp_answer("SUB to the dead letters of a missing channel", Connection(TCP), "SUB t none.dead", None)


def default_guards(survey: Survey) -> None:
    for number, flags in enumerate(([], ["--client-networks=all"])):
        node = survey.serve(HTTP, "nsquorum", *serve_arguments(f"data-{number}", TCP), "--erase-within=7d", *flags)
        for path in ("/pub?topic=t", "/topic/create?topic=t"):
            status = ask(HTTP, "POST", path, b"x", headers={"Via": "1.1 proxy"}).status
            survey.add(f"route through a proxy under {' '.join(flags) or 'the defaults'} POST {path}: {status}")
        pins = wait_for("the pins", lambda: json.loads(get(HTTP, "/cluster/status")).get("pins"))
        survey.facts |= {f"pin {name} is made by default" for name in pins}
        node.stop()
