"""The part of the survey that runs a node with --require-accounts."""

import json

from harness.waiting import wait_for

import survey_routes
from client import Connection, get
from programs import serve_arguments
from survey import Survey

TCP, HTTP = 28300, 28301
AS_OPERATOR = ["--server", f"127.0.0.1:{HTTP}", "--token-file", "operator.token"]
ACCOUNTS = {
    "operator": "--role operator",
    "producer": "--publish t,missing",
    "worker": "--consume t/c --read t --operate t/c --create t/c",
}


def write_accounts(survey: Survey) -> dict[str, str]:
    """Returns the tokens by account."""
    made = {name: survey.json_command(f"token new {name} {rights}")[0] for name, rights in ACCOUNTS.items()}
    (survey.directory / "accounts").write_text("".join(account["line"] + "\n" for account in made.values()))
    (survey.directory / "operator.token").touch(mode=0o600)
    (survey.directory / "operator.token").write_text(made["operator"]["token"])
    return {name: account["token"] for name, account in made.items()}


def tcp(survey: Survey, account: str, token: str) -> None:
    client = Connection(TCP)
    survey.add(f"tcp IDENTIFY with accounts has auth_required: {client.features['auth_required']}")
    if token:
        survey.json_fields("AUTH", json.loads(client.request("AUTH", token.encode())))
    survey.tcp_answer(f"PUB as {account}", client, "PUB t", b"x")


def doctor(survey: Survey) -> None:
    """The exit code of `doctor` depends on the machine."""
    for check in map(json.loads, survey.run("nsquorum", "doctor", "--json", *AS_OPERATOR).stdout.splitlines()):
        survey.add(f"doctor has the check {check['check']}")
        survey.json_fields("doctor --json", check)


def accounts(survey: Survey) -> None:
    tokens = write_accounts(survey)
    serve = [*serve_arguments("data", TCP), "--require-accounts", "--admin-tokens-file"]
    survey.exit_code("serve --check", *serve, "accounts", "--check")
    survey.exit_code("serve --check without its tokens file", *serve, "none", "--check")
    survey.serve(HTTP, "nsquorum", *serve, "accounts")
    survey.must_run("channel", "set", "t/c", "http_receive=on", *AS_OPERATOR)
    # The operator comes last, or it would create the topic that the others must miss.
    for account, token in [("stranger", ""), *reversed(tokens.items())]:
        tcp(survey, account, token)
        survey.routes(f"as {account}", HTTP, survey_routes.GUARDED, token)
    survey.tcp_answer("AUTH with an unknown token", Connection(TCP), "AUTH", b"none")
    survey.exit_code("status without a token", "status", "--server", f"127.0.0.1:{HTTP}")
    # `doctor` has these checks only after the node has measured again.
    operator_token = tokens["operator"]
    wait_for("the advice account_refused", lambda: b"account_refused" in get(HTTP, "/cluster/status", operator_token))
    wait_for("producer_refused", lambda: b"producer_refused" in get(HTTP, "/cluster/status", operator_token))
    doctor(survey)
