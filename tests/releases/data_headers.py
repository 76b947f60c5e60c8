"""Records and compares headers, batches for one channel, and a late finish over HTTP.

The case has a killed node, its backup, and a killed forwarding node (the host) with a copy and a backlog.
"""

import json
import shutil
import signal
from contextlib import closing
from pathlib import Path
from typing import Any, TypedDict
from urllib.parse import quote, urlencode

from client import Connection, batch, get, receive
from data_cases import Case, Nodes
from data_compare import wait_for_figures
from data_forwarding import start_host, unfinished
from data_moving import act, cause_checkpoint, document
from data_outcomes import given_up
from data_resending import BACKUP, HOST_FLAGS, restore, wait_until_confirmed
from data_settings import post
from data_writer import LONG_DELAY_MS
from programs import SMALL_BUDGET, Programs, expect_equal

PLAIN = "plain"
COMPRESSED = "compressed"
DIRECTED_IN_LOG = "directed-log"
DIRECTED_IN_CHECKPOINT = "directed-checkpoint"
FORWARDED = "forwarded"
UNUSUAL = {"empty": "", "x.y_z-1": " Gebühr ", "escaped": 'a=1&b+%20"\n'}
LARGEST = {f"name-{number:03}": "v" * 120 for number in range(16)}
BODY = b"invoice " * 100  # long enough to be compressed

HeadersById = dict[str, dict[str, str]]


class Headers(TypedDict):
    published: dict[str, HeadersById]  # by topic
    directed: dict[str, dict[str, HeadersById]]  # the unfinished messages, by topic and channel
    forwarded: list[dict[str, str]]  # of each message that the cluster must have from the host in the end


def query(headers: dict[str, str]) -> str:
    return urlencode({f"header.{name}": value for name, value in headers.items()}, quote_via=quote)


def headers_by_id(messages: list[dict[str, Any]]) -> HeadersById:
    return {message["id"]: message.get("headers", {}) for message in messages}


def settle_next(nodes: Nodes, topic: str, action: str, **fields: str) -> None:
    """Receives the next message of the channel `c` over HTTP, and settles that message."""
    selection = f"topic={topic}&channel=c"
    (message,) = receive(nodes.http[0], selection, 1)
    item = {"receipt": message["receipt"], "action": action, **fields}
    answer = post(nodes, f"/settle?{selection}", document(items=[item]))
    expect_equal(f"{topic}: the result of {action}", json.loads(answer.body)["results"], ["done"])


def record_published(nodes: Nodes, topic: str, compression: str) -> HeadersById:
    """Publishes in five ways, and makes the first message a dead letter."""
    channels = {"c": {"http_receive": "on", "max_attempts": "3"}}
    act(nodes, "configure_topic", topic, settings={"compression": compression}, channels=channels)
    post(nodes, f"/pub?topic={topic}&{query(UNUSUAL)}", BODY)
    settle_next(nodes, topic, "bury")
    post(nodes, f"/pub?topic={topic}&{query(LARGEST)}", BODY)
    post(nodes, f"/pub?topic={topic}", BODY)
    post(nodes, f"/mpub?topic={topic}&header.way=mpub", BODY + b"\n" + BODY)
    post(nodes, f"/topic/publish?topic={topic}&header.way=publish", BODY)
    with closing(Connection(nodes.tcp[0])) as producer:
        producer.request(f"PUB {topic}?header.way=PUB", BODY)
        producer.request(f"MPUB {topic}?header.way=MPUB", batch([BODY, BODY]))
    sent = [UNUSUAL, LARGEST, {}] + [{"way": way} for way in ("mpub", "mpub", "publish", "PUB", "MPUB", "MPUB")]
    return {f"{number:016x}": headers for number, headers in enumerate(sent, 1)}


def compare_published(nodes: Nodes, topic: str, expected: HeadersById) -> None:
    listed = unfinished(nodes, topic, "c")
    expect_equal(f"{topic}: the listed headers", headers_by_id(listed), expected)
    expect_equal(f"{topic}: the state of the first message", listed[0]["state"], "dead")
    post(nodes, f"/channel/redrive?topic={topic}&channel=c")
    delivered = receive(nodes.http[0], f"topic={topic}&channel=c", len(expected))
    expect_equal(f"{topic}: the delivered headers", headers_by_id(delivered), expected)


def record_directed(nodes: Nodes, topic: str) -> dict[str, HeadersById]:
    """`c` finishes 1 at the sixth delivery. 2 and 3 are only for `chosen`, and 4 is deferred."""
    settings = {"max_defer": "49d"}
    act(nodes, "configure_topic", topic, settings=settings, channels={"c": {"http_receive": "on"}, "chosen": {}})
    post(nodes, f"/pub?topic={topic}", b"late")
    for _ in range(5):
        settle_next(nodes, topic, "retry")
    settle_next(nodes, topic, "finish")
    post(nodes, f"/channel/mpub?topic={topic}&channel=chosen", batch([b"2", b"3"]))
    with closing(Connection(nodes.tcp[0])) as producer:
        producer.request(f"DPUB {topic}?{query(UNUSUAL)} {LONG_DELAY_MS}", b"deferred")
    in_both = {f"{4:016x}": UNUSUAL}
    if topic == DIRECTED_IN_CHECKPOINT:
        cause_checkpoint(nodes, topic)
        in_both |= {f"{number:016x}": {} for number in (5, 6, 7)}
    return {"c": in_both, "chosen": {f"{number:016x}": {} for number in (1, 2, 3)} | in_both}


def compare_directed(nodes: Nodes, topic: str, expected: dict[str, HeadersById]) -> None:
    def outcomes() -> dict[str, object]:
        message = json.loads(get(nodes.http[0], f"/api/v1/message?topic={topic}&id={1:016x}"))
        return {channel["channel"]: channel["outcome"] for channel in message["channels"]}

    for channel, messages in expected.items():
        expect_equal(f"the messages of {topic}/{channel}", headers_by_id(unfinished(nodes, topic, channel)), messages)
    expect_equal(f"{topic}: the given-up messages", given_up(nodes, topic), [])
    wait_for_figures(f"the outcomes of the late finish in {topic}", outcomes, {"c": "consumed", "chosen": None})


def record(programs: Programs, case: Case, folder: Path) -> Headers:
    cluster = Nodes(programs, case, folder, *SMALL_BUDGET)
    published = {
        PLAIN: record_published(cluster, PLAIN, "off"),
        COMPRESSED: record_published(cluster, COMPRESSED, "on"),
    }
    directed = {topic: record_directed(cluster, topic) for topic in (DIRECTED_IN_LOG, DIRECTED_IN_CHECKPOINT)}
    act(cluster, "configure_topic", FORWARDED, channels={"c": {}})
    programs.must_run("backup", "--to", str(folder / BACKUP), *cluster.server_flags)

    host = start_host(programs, case, folder, cluster.http[0], *HOST_FLAGS)
    post(host, f"/pub?topic={FORWARDED}&{query(UNUSUAL)}", b"not in the backup")
    wait_until_confirmed(host)
    cluster.end(signal.SIGKILL)
    post(host, f"/pub?topic={FORWARDED}&{query(LARGEST)}", b"waiting")
    host.end(signal.SIGKILL)
    return Headers(published=published, directed=directed, forwarded=[UNUSUAL, LARGEST])


def compare_cluster(programs: Programs, case: Case, folder: Path, expected: Headers) -> None:
    cluster = Nodes(programs, case, folder)
    host = start_host(programs, case, folder, cluster.http[0], *HOST_FLAGS)
    for topic, messages in expected["published"].items():
        compare_published(cluster, topic, messages)
    for topic, channels in expected["directed"].items():
        compare_directed(cluster, topic, channels)
    wait_until_confirmed(host)
    arrived = [message.get("headers") for message in unfinished(cluster, FORWARDED, "c")]
    expect_equal(f"{folder.name}: the headers from the host", arrived, expected["forwarded"])
    host.end()
    cluster.end()


def compare(programs: Programs, case: Case, folder: Path, expected: Headers) -> str:
    restored = programs.directory / "restored"
    shutil.copytree(folder / "host", restored / "host")
    restore(programs, folder / BACKUP, restored)
    compare_cluster(programs, case, folder, expected)
    compare_cluster(programs, case, restored, expected)
    return "a node and its backup"
