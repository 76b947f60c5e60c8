"""Records the topics of `data_outcomes` under a hold of the feature level, and compares them without the hold."""

import json
import signal
from pathlib import Path
from typing import TypedDict

from harness.waiting import wait_for

import data_outcomes
from client import get
from data_cases import Case, Nodes
from programs import SMALL_BUDGET, Programs, expect_equal

HELD_LEVEL = 16  # the level of the release before the recorded one


class Held(TypedDict):
    level: int
    outcomes: data_outcomes.Outcomes


def feature_level(nodes: Nodes) -> int:
    return int(json.loads(get(nodes.http[0], "/cluster/status"))["feature_level"])


def record(programs: Programs, case: Case, folder: Path) -> Held:
    nodes = Nodes(programs, case, folder, *SMALL_BUDGET, f"--hold-feature-level={HELD_LEVEL}")
    outcomes = data_outcomes.record_topics(nodes)
    expect_equal("the feature level under the hold", feature_level(nodes), HELD_LEVEL)
    nodes.end(signal.SIGKILL)
    return Held(level=HELD_LEVEL, outcomes=outcomes)


def compare(programs: Programs, case: Case, folder: Path, expected: Held) -> str:
    level = expected["level"]
    nodes = Nodes(programs, case, folder)
    wait_for(f"a feature level above {level}", lambda: feature_level(nodes) > level)
    compared = data_outcomes.compare_topics(nodes, expected["outcomes"])
    nodes.end()
    return compared
