"""Reads the audit records that each question leaves."""

import base64
import json

from harness.checks import check
from harness.waiting import attempts

from session import given_names, http_request
from wording import with_placeholders

RECORD_AWAITED_S = 15


def asked_as(question):
    """The method, and the path with its query, that a record of the question should have."""
    if question.route.startswith("tcp"):
        return "TCP", f"{question.route.split()[1]}?{' '.join(given_names(question).values())}"
    method, target, _ = http_request(question)
    return method, target


class Trail:
    def __init__(self, admin, setup, caller):
        self.admin = admin
        self.caller = caller
        # These answers are about the node's set-up, and refuse nobody's right.
        self.unrecorded = ("E_INVALID",) if "--admin-tokens-file" in setup.flags else ("E_INVALID", "E_AUTH_DISABLED")
        self.seen = 0
        self.new_records()

    def new_records(self):
        """The query never changes, so only the first of these reads leaves a record itself."""
        status, body = self.admin.http("GET", "/messages?topic=audit&count=1000")
        check(status == 200, f"reading the audit trail: {status} {body}")
        lines = body.splitlines()[self.seen :]
        self.seen += len(lines)
        return [json.loads(base64.b64decode(json.loads(line)["body"])) for line in lines]

    def described(self, question, record):
        """Leaves out what only repeats the question: its method, path, query and address."""
        identity = record.get("identity") or "nobody"
        is_own = identity in (self.caller.secret, self.caller.signs_in_with, self.caller.certificate)
        subject = "/".join(name for name in (record.get("topic"), record.get("channel")) if name)
        words = [str(record.get("status") or "begun"), "by", "caller" if is_own else identity]
        if subject:
            words += ["on", subject]
        if record.get("address") != self.caller.address:
            words += ["from", str(record.get("address"))]
        target = f"{record['path']}?{record['query']}".rstrip("?")
        if (record["method"], target) != asked_as(question):
            words += ["as", record["method"], target]
        if question.route.startswith("action") and not record.get("status"):
            words.append(f"`{record['what']}`")
        if record.get("reason"):
            words += ["reason", record["reason"]]
        if record.get("effect"):
            words += ["effect", ",".join(sorted(record["effect"]))]
        return with_placeholders(question, " ".join(words))

    def with_records(self, question, answer):
        # A node records the refusal of a TCP command only after it has closed the connection.
        is_late = answer.startswith("E_") and not answer.startswith(self.unrecorded)
        for _ in attempts(RECORD_AWAITED_S, pause_s=0.01):
            records = self.new_records()
            if records or not is_late:
                break
        # A set-up writes the records of its channels at the same time, so their order varies.
        described = [self.described(question, record) for record in records]
        described.sort(key=lambda text: (not text.startswith("begun"), text))
        return f"{answer.partition(':')[0]} [{'; '.join(described)}]"
