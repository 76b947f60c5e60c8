"""Compares what running nodes hold and deliver with expected.json. The comparison consumes the messages."""

import time
import zlib
from collections.abc import Callable, Mapping
from http.client import HTTPException

from harness.checks import Failed
from harness.waiting import attempts

from client import Connection, Message, Unanswered
from data_archive import Contents, Pending, Topic, empty_topic
from data_cases import Nodes
from programs import expect_equal

# The recording took a deferral's due time from its own clock, not from the node's clock.
DUE_TOLERANCE_S = 2
END_MARK = b"the end"


class Reader:
    """The consumer of one channel."""

    def __init__(self, port: int, topic_name: str, channel: str, topic: Topic, pending: Pending) -> None:
        self.key, self.topic, self.left = f"{topic_name}/{channel}", topic, dict(pending)
        self.deliveries = 0
        self.last_in_order = 0
        self.connection = Connection(port)
        self.connection.subscribe(topic_name, channel, 2500)

    def take(self, awaited: str) -> Message:
        try:
            message = self.connection.message()
        except TimeoutError:
            raise Failed(f"{self.key}: {awaited} did not come") from None
        self.connection.finish(message)
        return message

    def compare(self, message: Message) -> None:
        what = f"{self.key}: message {message.id}"
        if str(message.id) not in self.left:
            raise Failed(f"{what} came twice, or was finished, emptied or never published")
        fewest, most, due = self.left.pop(str(message.id))
        length, crc, earliest, latest = self.topic["messages"][str(message.id)]
        expect_equal(f"{what}: length and CRC", (len(message.body), zlib.crc32(message.body)), (length, crc))
        if not fewest <= message.attempts <= most:
            raise Failed(f"{what} has attempts {message.attempts}, expected {fewest} to {most}")
        if not earliest <= message.timestamp <= latest:
            raise Failed(f"{what} has the timestamp {message.timestamp}, expected {earliest} to {latest}")
        if time.time() < due - DUE_TOLERANCE_S:
            raise Failed(f"{what} came {due - time.time():.0f} s early")
        if most == 1 and not due:
            if message.id < self.last_in_order:
                raise Failed(f"{what} came after {self.last_in_order}, and both are first deliveries")
            self.last_in_order = message.id
        self.deliveries += 1

    def read_due(self) -> None:
        now = time.time()
        due = {number for number, (_, _, at) in self.left.items() if at < now - DUE_TOLERANCE_S}
        while due:
            message = self.take(f"message {min(due, key=int)} and {len(due) - 1} more")
            self.compare(message)
            due.discard(str(message.id))

    def read_to_end_mark(self) -> None:
        """Only a message that has come due meanwhile may precede the mark, and the mark gets a higher id."""
        while (message := self.take("a newly published message")).body != END_MARK:
            self.compare(message)
        last = self.topic["last"]
        if message.id <= last:
            raise Failed(f"{self.key}: the id after {last} is {message.id}")


def wait_for_figures(what: str, read: Callable[[], Mapping[str, object]], expected: Mapping[str, object]) -> None:
    """/stats follows the log with a delay."""
    for _ in attempts():
        try:
            found = dict(read())
        except (OSError, HTTPException, Unanswered) as error:
            differences = [str(error)]
            continue
        if found == expected:
            return
        keys = sorted(key for key in {*found, *expected} if found.get(key) != expected.get(key))
        differences = [f"{key}: found {found.get(key)}, expected {expected.get(key)}" for key in keys]
    raise Failed("\n".join([f"waited in vain for {what}", *differences]))


def compare_stats(nodes: Nodes, contents: Contents) -> None:
    paused = {}
    for name, topic in contents["topics"].items():
        paused[name] = topic["paused"]
        paused |= {f"{name}/{channel}": channel in topic["paused_channels"] for channel in topic["channels"]}
    wait_for_figures("the topics and channels, each paused or not", lambda: nodes.stats().paused, paused)
    published = {name: topic["count"] for name, topic in contents["topics"].items()}
    wait_for_figures("message_count", lambda: nodes.stats().published, published)


def compare_messages(nodes: Nodes, contents: Contents) -> int:
    """Returns the number of deliveries that were compared."""
    topics = contents["topics"] | {name: empty_topic(last) for name, last in contents["deleted"].items()}
    readers: list[Reader] = []
    for name, topic in topics.items():
        for paused_channel in topic["paused_channels"]:
            nodes.post("unpause", name, paused_channel)
        if topic["paused"]:
            nodes.post("unpause", name)
        for channel, pending in (topic["channels"] or {"first": topic["waiting"]}).items():
            reader = Reader(nodes.tcp[len(readers) % len(nodes.tcp)], name, channel, topic, pending)
            reader.read_due()
            readers.append(reader)
    producer = Connection(nodes.tcp[0])
    for name in topics:
        producer.request(f"PUB {name}", END_MARK)
    producer.close()
    for reader in readers:
        reader.read_to_end_mark()
    still_deferred = {reader.key: len(reader.left) for reader in readers}
    wait_for_figures("the messages that are still deferred", lambda: nodes.stats().unfinished, still_deferred)
    for reader in readers:
        reader.connection.close()
    return sum(reader.deliveries for reader in readers)
