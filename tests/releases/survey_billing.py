"""The parts of the survey that try poll ids, `fair`, selections of failures, a period's outcomes, and pins."""

import json

from client import ask, get
from programs import serve_arguments
from survey import Survey

TCP = 28860
HTTP = 28861
AT_SERVER = ["--server", f"127.0.0.1:{HTTP}"]
CHANNEL = "topic=b&channel=c"
COMMANDS = """
    dead list b c --groups, dead list b c --match declined, peek b c --outcomes, dead redrive b c --match declined,
    topic dismiss-loss b
"""


def receive_with_poll_ids(survey: Survey) -> None:
    """Makes a dead letter of the first message, with the request that receives the second."""
    items: list[dict[str, str]] = []
    for poll_id, what in (("1" * 16, "a poll id"), ("2" * 16, "a poll id and items")):
        body = json.dumps({"items": items}).encode() if items else None
        answer = ask(HTTP, "POST", f"/receive?{CHANNEL}&count=1&wait=20s", body, headers={"X-NSQ-Poll": poll_id})
        received = json.loads(answer.body)
        survey.add(f"route billing POST /receive with {what}: {answer.status} durable={received.get('durable')}")
        survey.json_fields(f"/receive with {what}", received)
        items = [{"receipt": received["messages"][0]["receipt"], "action": "bury", "reason": "declined"}]


def billing(survey: Survey) -> None:
    survey.serve(HTTP, "nsquorum", *serve_arguments("data", TCP))
    survey.must_run("topic", "set", "b", "order_key=given", "keep=1h", *AT_SERVER)
    survey.json_command("channel set b c order=on fair=on http_receive=on max_attempts=3", *AT_SERVER)
    for key in ("x", "y"):
        ask(HTTP, "POST", f"/pub?topic=b&order_key={key}", b"x")
    receive_with_poll_ids(survey)
    survey.json_commands(COMMANDS, *AT_SERVER)


def pins(survey: Survey) -> None:
    node = survey.serve(HTTP, "nsquorum", *serve_arguments("data", TCP), "--pin-settings", "--max-msg-size=2MiB")
    survey.json_fields("pinned /cluster/status", {"pins": json.loads(get(HTTP, "/cluster/status"))["pins"]})
    survey.stop("serve --pin-settings", node)
    survey.serve(HTTP, "nsquorum", *serve_arguments("data", TCP), "--unpin=max-msg-size")
    survey.advice(HTTP, "unpinned")
