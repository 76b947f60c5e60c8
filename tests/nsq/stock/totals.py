"""What the nodes of a cluster count together: a topic's counts are shown by its leader's node and are 0 elsewhere (decision 0016)."""

import json
import pathlib
import re
import sys

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "interop"))

import steady

TOPIC_COUNTS = ["depth", "backend_depth", "message_count", "message_bytes"]
CHANNEL_COUNTS = ["depth", "backend_depth", "in_flight_count", "deferred_count", "message_count", "requeue_count", "timeout_count"]


def added_up(stats, others):
    """`/stats` as JSON of one node with the counts of all; whatever else it shows stays as it is."""
    for topic in stats["topics"]:
        same = [of_other for other in others for of_other in other["topics"] if of_other["topic_name"] == topic["topic_name"]]
        add(topic, same, TOPIC_COUNTS)
        for channel in topic["channels"]:
            add(channel, [one for of_other in same for one in of_other["channels"] if one["channel_name"] == channel["channel_name"]], CHANNEL_COUNTS)
    return stats


def add(shown, others, counts):
    for count in counts:
        shown[count] += sum(other[count] for other in others)


def of_all(read):
    """`read()` gives `/stats` as JSON of each node; returns what the first one shows, with the counts of all."""
    first, *others = steady.answers(read)
    return added_up(first, others)


def answer_of_all(read):
    """The same with whole answers over HTTP. One that is not `/stats` as JSON is returned as it is."""

    def stats(answer):
        try:
            found = json.loads(answer.body)
        except (AttributeError, ValueError):
            return None
        return found if isinstance(found, dict) and isinstance(found.get("topics"), list) else None

    first, *others = steady.answers(read, lambda answer: (stats(answer) or {"topics": []})["topics"])
    if stats(first) is not None:
        first.body = json.dumps(added_up(stats(first), [stats(other) for other in others])).encode()
    return first


def without_counts(body):
    """`/stats` as text without the counts of topics and channels, which cannot be added up there: their places are compared, not they."""
    lines = body.split(b"\n")
    return b"\n".join(re.sub(rb"(depth|msgs|inflt|def|re-q|timeout): \d+ +", rb"\1: <number> ", line) if b"e2e%:" in line else line for line in lines)
