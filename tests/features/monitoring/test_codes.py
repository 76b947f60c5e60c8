"""Every code of a problem or of advice has an alert, or a reason here why it has none."""

import re
import unittest

from harness.repository import ROOT

from prometheus import DEPLOY

RULES = (DEPLOY / "alerts.yaml").read_text()

# These alerts read a severity or another metric instead of the code.
INDIRECT_ALERTS = {
    "no_leader": "NsquorumUnavailable",
    "no_metadata_leader": "NsquorumUnavailable",
    "restoring": "NsquorumUnavailable",
    "clock_wrong": "NsquorumClockWrong",
    "dead_letters": "NsquorumDeadLetters",
    "disk_full": "NsquorumDiskFilling",
    "slow_disk": "NsquorumSlowDisk",
}

REASONS_FOR_NO_ALERT = {
    "account_refused": "any account could raise it at will; its producer gets the error",
    "backlog_unknown": "machines without a backlog come and go; host_silent has the alert",
    "channel_refused": "the client that asked gets the error",
    "client_refused": "any stranger could raise it at will; the client gets the error",
    "copies_released": "it matters only after a restore, which then raises resend_incomplete",
    "drill": "it would fire throughout every drill",
    "files_deleted": "the node has saved the files; if it could not, it raises next_start_fails",
    "ignored_conflicts": "the topic's owner has chosen dedup_conflict=ignore",
    "joined_key_rules": "it is a guess about a rule that may be meant as it is",
    "key_faults": "the topic's owner has chosen to store such messages",
    "level_held": "an operator holds the level on purpose, for as long as an upgrade is watched",
    "moving": "a move ends by itself; a missing node or replica raises NsquorumDegraded",
    "near_limit": "nothing is refused yet, and a cluster may stay near a limit for good",
    "node_setup": "it follows from how the node was set up, and lasts until an operator changes that",
    "not_reporting": "the cluster raises host_silent if that node had a backlog",
    "second_cluster": "it follows a restore or recovery, whose operator checks `status`",
    "short_retries": "it follows from settings that the channel's owner has chosen",
    "sole_seed": "it follows from the flags, and harms nothing until that node loses its disk",
    "topic_lost": "the restore or recovery has told its operator, and `status` repeats it until it is dismissed",
    "two_nodes": "an operator has chosen the number of nodes",
    "unpinned": "an operator has set the flag on purpose; a node that is weaker than the others raises nodes_differ",
    "was_forwarding": "messages that wait in its channel `forward` raise no_consumer",
    "zone_majority": "an operator has chosen the zones, and may have only two",
}


def codes_of_the_program():
    source = (ROOT / "crates/api/src/problem.rs").read_text()
    body = source.split("pub enum ProblemCode {")[1].split("\n}")[0]
    variants = set(re.findall(r"^    (\w+),$", body, re.M)) - {"Other"}
    return [re.sub(r"\B([A-Z])", r"_\1", variant).lower() for variant in variants]


def codes_in_rules():
    return {code for choice in re.findall(r'code=~?"([^"]+)"', RULES) for code in choice.split("|")}


class Codes(unittest.TestCase):
    def test_each_code_has_either_an_alert_or_a_reason(self):
        self.assertCountEqual(codes_of_the_program(), [*codes_in_rules(), *INDIRECT_ALERTS, *REASONS_FOR_NO_ALERT])

    def test_the_indirect_alerts_exist(self):
        self.assertLessEqual(set(INDIRECT_ALERTS.values()), set(re.findall(r"- alert: (\w+)", RULES)))
