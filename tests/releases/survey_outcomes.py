"""The part of the survey that tries given-up messages, histories, and turns to stop."""

from harness.waiting import wait_for

import survey_routes
from client import Connection, ask, get
from programs import serve_arguments
from survey import Survey

TCP = 28820
HTTP = 28821
AT_SERVER = ["--server", f"127.0.0.1:{HTTP}"]
COMMANDS = """
    dead list g c --given-up, dead show g c --given-up, peek g c --state given_up, find g --id 0000000000000001 --all,
    dead discard g c --given-up --id 0000000000000001 --yes, dead redrive g c --given-up --dry-run,
    dead redrive g c --given-up, node check, node check --wait 4s
"""


def give_up_messages() -> None:
    """Finishes each of two messages at its sixth delivery."""
    ask(HTTP, "POST", "/mpub?topic=g", b"1\n2")
    consumer = Connection(TCP)
    consumer.subscribe("g", "c", 2)
    for _ in range(2 * 6):
        message = consumer.message()
        if message.attempts == 1:
            ask(HTTP, "POST", f"/failure?topic=g&channel=c&id={message.id:016x}", b"declined")
        if message.attempts < 6:
            consumer.requeue(message, 0)
        else:
            consumer.finish(message)
    consumer.request("CLS")
    wait_for("the figures", lambda: b'"given_up":2' in get(HTTP, "/api/v1/channels?topic=g"))
    consumer.close()


def outcomes(survey: Survey) -> None:
    survey.serve(HTTP, "nsquorum", *serve_arguments("data", TCP))
    survey.must_run("topic", "set", "g", "keep=1h", *AT_SERVER)
    give_up_messages()
    survey.routes("admin outcomes", HTTP, survey_routes.OUTCOMES)
    survey.json_commands(COMMANDS, *AT_SERVER)
