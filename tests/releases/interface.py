"""`main.py interface`: what the previous release documented is still offered."""

import re
from collections.abc import Callable
from functools import partial
from pathlib import Path

from harness import network
from harness.checks import Failed, named_if_slow, print_repeat

import documented
import fact_list
import survey_accounts
import survey_admin
import survey_applications
import survey_backups
import survey_billing
import survey_calls
import survey_cluster
import survey_commands
import survey_export
import survey_failures
import survey_moving
import survey_node
import survey_outcomes
import survey_resending
from programs import BINARY, side_by_side
from survey import PORTS, Survey

Part = Callable[[Survey], None]

# The groups run side by side, each on its own ports. The slowest come first.
GROUPS: dict[str, list[Part]] = {
    "node": [survey_node.running_node, survey_node.directory_commands, survey_node.nsq_names],
    "applications": [
        survey_applications.applications,
        survey_applications.held_level,
        survey_applications.plain_node_check,
    ],
    "backups": [survey_backups.encrypted_points],
    "moving": [survey_moving.moving, survey_moving.forwarding],
    "resending": [survey_resending.resending],
    "billing": [survey_billing.billing, survey_billing.pins],
    "calls": [survey_calls.calls, survey_calls.default_guards],
    "outcomes": [survey_outcomes.outcomes],
    "admin": [survey_admin.administration],
    "failures": [survey_failures.failures],
    "commands": [
        survey_commands.help_pages,
        survey_commands.nsq_help_pages,
        survey_commands.configuration_keys,
        survey_commands.exit_codes,
        survey_commands.key_tests,
        survey_commands.secret_modes,
    ],
    "accounts": [survey_accounts.accounts],
    "export": [survey_export.exports],
}


def last_parts() -> list[Part]:
    """These run alone: one needs the facts of all others, and the other notes every port on which a server listens."""
    return [survey_cluster.three_nodes, *([survey_node.default_ports] if network.is_private() else [])]


def run_parts(parts: list[Part], facts: set[str], awaited: set[str], scratch: Path) -> set[str]:
    """Adds to `facts`, and returns them."""
    for part in parts:
        with named_if_slow(f"survey {part.__name__}"), Survey(scratch / part.__name__, facts, awaited) as survey:
            try:
                part(survey)
            except Exception as error:
                print_repeat("tests/run", "tests/releases/main.py", "survey", part.__name__)
                raise Failed(f"the survey of {part.__name__}: {survey.explain(error)}") from error
    return facts


def run_group(name: str, scratch: Path) -> set[str]:
    return run_parts(GROUPS[name], set(), set(), scratch)


def gather(release: Path, scratch: Path) -> set[str]:
    """Surveys the program, and waits for the gauges of `release`."""
    network.require_free(PORTS)
    awaited = fact_list.read(release) - fact_list.accepted(release)
    facts = set().union(*side_by_side(partial(run_group, scratch=scratch), list(GROUPS)))
    return run_parts(last_parts(), facts, awaited, scratch)


def print_part(name: str, scratch: Path) -> bool:
    parts = {part.__name__: part for group in [*GROUPS.values(), last_parts()] for part in group}
    if name not in parts:
        raise Failed(f"the survey has no part {name} on this machine. Its parts are: {', '.join(parts)}")
    network.require_free(PORTS)
    print("\n".join(sorted(run_parts([parts[name]], set(), set(), scratch))))
    return True


def awaits_first_event(fact: str, facts: set[str]) -> bool:
    """A counter is shown from its first event on, and a survey cannot cause every event. Its name must still exist."""
    counter = re.match(r"metric (\w+_total)\b", fact)
    return counter is not None and counter[0] not in facts and counter[1].encode() in BINARY.read_bytes()


def with_present_value(fact: str, facts: set[str]) -> str:
    stem = re.match(r".*?(: | is )", fact)
    values = sorted(other.removeprefix(stem[0]) for other in facts if other.startswith(stem[0])) if stem else []
    return f"{fact}   (found: {', '.join(values)})" if values else fact


def check(release: Path, scratch: Path) -> bool:
    recorded = fact_list.read(release)
    if not network.is_private():
        print("NOT RUN: the previous release's default ports: needs kernel feature network-namespaces")
        recorded = {fact for fact in recorded if not fact.startswith("default-port ")}
    accepted = fact_list.accepted(release) & recorded
    facts = gather(release, scratch)
    absent = recorded - accepted - facts
    unseen = {fact for fact in absent if awaits_first_event(fact, facts)}
    for fact in sorted(unseen):
        print(f"{release.name}: had no event in this run, but the program has the name: {fact}")
    faults = [f"gone: {with_present_value(fact, facts)}" for fact in sorted(absent - unseen)]
    faults += [f"accepted as a difference, but holds: {fact}" for fact in sorted(accepted & facts)]
    for fault in faults:
        print(f"FAILED: {release.name}: {fault}")
    if faults:
        print_repeat("tests/run", "tests/releases/main.py", "interface")
    print(f"{release.name}: {len(recorded)} facts, {len(accepted)} accepted differences, {len(absent - unseen)} gone")
    return not faults


def record(release: Path, previous: Path, scratch: Path) -> None:
    # What only one of two surveys shows depends on timing, and is no promise.
    facts = gather(previous, scratch / "first") & gather(previous, scratch / "second")
    promised = documented.of_program(facts)
    for fact in sorted(facts - promised):
        print(f"not in the docs: {fact}")
    fact_list.write(release, promised)
    print(f"{len(promised)} facts recorded")
