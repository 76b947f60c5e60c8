"""Writes answers as text. Questions that every caller gets the same answers to share one block."""

import textwrap

from wording import ALLOWED, MALFORMED

COLUMNS = 120
LEGEND = """\
# Recorded by `compare.py --write`. A block has requests as `NAMES: ROUTES`, then `-> ANSWER <- CALLERS`.
# questions.py explains the names, configurations.py the callers, and credentials.py their rights.
# T, C and VERB stand for the request's own topic, channel and command. Audit records are in [brackets].
# `allowed` is any answer of the handler except 400 and 5xx. After names with `(400)` it is 400."""


def wrapped(start, items, indent):
    """Never breaks a line within an item."""
    text = ", ".join(item.replace(" ", "\0") for item in items)
    lines = textwrap.wrap(
        f"{start} {text}", COLUMNS, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
    )
    return [line.replace("\0", " ") for line in lines]


def grouped(pairs):
    """The values of each key, both in the order of their first appearance."""
    groups = {}
    for key, value in pairs:
        groups.setdefault(key, []).append(value)
    return groups


def heading(setups):
    lines = [*LEGEND.splitlines(), ""]
    for setup in setups:
        lines += textwrap.wrap(f"{setup.program} {setup.flags}", COLUMNS, subsequent_indent=" ", break_on_hyphens=False)
        lines += wrapped("  callers:", [setup.prefix + caller.name for caller in setup.callers], "    ")
    return lines


def request_lines(requests):
    """`requests` are pairs of a route and its names."""
    names_by_route = grouped(requests)
    routes_by_names = grouped((" ".join(names), route) for route, names in names_by_route.items())
    lines = []
    for names, routes in routes_by_names.items():
        lines += wrapped(f"{names}:", routes, "    ")
    return lines


def answer_lines(answer_by_caller):
    callers_by_answer = grouped((answer, caller) for caller, answer in answer_by_caller)
    commonest = max(callers_by_answer, key=lambda answer: len(callers_by_answer[answer]))
    lines = []
    for answer, callers in callers_by_answer.items():
        if answer != commonest:
            lines += wrapped(f"  -> {answer} <-", callers, "       ")
    return lines + wrapped(f"  -> {commonest} <-", ["the others" if lines else "all"], "       ")


def row_and_request(question, answers):
    """A request that is malformed for every permitted caller is marked, and shares the block of its valid form."""
    row = {caller: own[question] for caller, own in answers.items()}
    names = question.names
    if MALFORMED in row.values() and ALLOWED not in row.values():
        row = {caller: ALLOWED if answer == MALFORMED else answer for caller, answer in row.items()}
        names += "(400)"
    return tuple(row.items()), (question.route, names)


def blocks(answers):
    """`answers` has each caller's answers by question. A caller without answers is left out."""
    answers = {caller: own for caller, own in answers.items() if own}
    questions = next(iter(answers.values()))
    lines = []
    for row, requests in grouped(row_and_request(question, answers) for question in questions).items():
        lines += [*request_lines(requests), *answer_lines(row)]
    return lines
