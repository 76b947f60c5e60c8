"""Turns answers into the words of the tables. What a handler does with a permitted request is left out."""

import json
import re

ALLOWED = "allowed"
MALFORMED = "400"
REFUSED = (401, 403)
# How a page shows a failure: its text, its advice, and its code.
FAILURE_IN_PAGE = re.compile(r'<code class="dim">([A-Z_]+)</code>')


def with_placeholders(question, text):
    """Writes T and C for the question's own names, so that the answers about different names merge."""
    for name, placeholder in ((question.topic, "T"), (question.channel, "C")):
        if name:
            text = re.sub(rf"(?<![\w.-]){re.escape(name)}(?![\w.-])", placeholder, text)
    return text


def of_tcp(question, answer):
    if answer == "OK":
        return ALLOWED
    verb = question.route.split()[1]
    if verb != "AUTH":
        answer = re.sub(rf"(?<![A-Z]){verb}(?![A-Z])", "VERB", answer)
    return with_placeholders(question, answer)


def of_refusal(status, body):
    """Older routes call the code `message` and the text `detail`. The advice follows from the code."""
    fields = json.loads(body)
    code = fields.get("code") or fields["message"]
    text = fields.get("text") or fields.get("detail")
    return f"{status} {code}: {text}" if text else f"{status} {code}"


def of_me(body):
    me = json.loads(body)
    words = [me["role"], me["name"] and f"named {me['name']}", *me["rights"]]
    words += [flag for flag in ("may_sign_in", "signed_in") if me[flag]]
    words.append(me["why"] and f"why: {me['why'].partition('. ')[0]}")
    return " ".join(word for word in words if word)


def failures_in_page(body):
    """A page has the status 200 even if it shows a refusal."""
    codes = set(FAILURE_IN_PAGE.findall(body))
    if "That needs an account." in body:
        codes.add("AUTH_REQUIRED")
    return " ".join(code for code in sorted(codes) if not code.endswith("NOT_FOUND"))


def of_http(question, status, body):
    if status in REFUSED or status == 503:
        return with_placeholders(question, of_refusal(status, body))
    if status == 400:
        return MALFORMED
    if status >= 500:
        return str(status)
    if question.route == "GET /api/v1/me":
        return of_me(body)
    if question.route.startswith("GET /console/") and (failures := failures_in_page(body)):
        return f"page with {failures}"
    if question.is_list:
        shown = [topic for topic in ("ours", "theirs") if re.search(rf"\b{topic}\b", body)]
        return f"shows {' and '.join(shown) or 'no topic'}"
    return ALLOWED
