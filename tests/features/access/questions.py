"""What each caller asks, in order. Reads come first and deletions last.

A route is `PORT VERB TARGET`, or `VERB TARGET` for the node's HTTP port, or `action KIND`. It is asked once for each of
its names, which are `TOPIC` or `TOPIC/CHANNEL`:

    ours, c          exist, and the accounts' rights cover them
    theirs, x        exist, and only rights with `*` cover them
    ours-new, c-new  do not exist; each question gets a number of its own after the name
    bad!             is malformed
    -                no name is given
"""

import itertools
import json
import struct
from dataclasses import dataclass

NOTHING = ["-"]
TOPICS = ["ours", "theirs", "ours-new", "bad!", "-"]
CHANNELS = ["ours/c", "ours/x", "theirs/c", "ours-new/c", "bad!/c", "ours/bad!", "-"]
# Names that have rules of their own.
SPECIAL_TOPICS = [*TOPICS, "audit"]
SPECIAL_CHANNELS = [*CHANNELS, "ours/c-new", "ours/c.dead", "audit/c"]

# No message and no node has these ids, so a permitted request changes nothing.
ID = "00000000ffffffff"
NODE = "999"
BINARY_MESSAGES = struct.pack(">II", 1, 5) + b"hello"
CALL = struct.pack(">16sIIIII", b"a call", 0, 1, 0, 0, 5) + b"hello"
HELLO_CRC32C = 0x9A71BB4C
# The layout is in crates/api/src/forward.rs.
FORWARD_HEADER = b"NSQf" + struct.pack("<QQQQ", 1, 0, 0, 0)
FORWARDED_MESSAGE = FORWARD_HEADER + struct.pack("<QQIIBBI", 1, 1, 0, HELLO_CRC32C, 0, 0, 5) + b"hello"

numbers = itertools.count()


@dataclass(frozen=True)
class Question:
    route: str
    names: str
    topic: str | None
    channel: str | None
    body: bytes
    # Whether the table says which topics the answer shows.
    is_list: bool


def actual_name(name):
    if name in ("", "-"):
        return None
    return f"{name}{next(numbers)}" if name.endswith("-new") else name


def ask(routes, all_names=NOTHING, body=b"", is_list=False):
    """`routes` are separated by a comma and a space."""
    questions = []
    for route in routes.split(", "):
        for names in all_names:
            topic, _, channel = names.partition("/")
            questions.append(Question(route, names, actual_name(topic), actual_name(channel), body, is_list))
    return questions


def act(kinds, all_names=NOTHING, **fields):
    """The session adds topic and channel to the fields. Words after the kind only tell actions apart in the table."""
    questions = []
    for kind in kinds.split(", "):
        body = json.dumps({"kind": kind.partition("+")[0], **fields}).encode()
        questions += ask(f"action {kind}", all_names, body)
    return questions


READS = [
    *ask("GET /ping, GET /ready, GET /info, GET /config/log_level, GET /nowhere, GET /pub, GET /api/v1/nowhere"),
    *ask("GET /stats, GET /cluster/status, GET /metrics", is_list=True),
    *ask("GET /api/v1/topics, GET /api/v1/channels, GET /api/v1/find?q=hello", is_list=True),
    *ask("GET /api/v1/me, GET /api/v1/overview, GET /api/v1/problems, GET /api/v1/checks, GET /api/v1/jobs"),
    *ask("GET /api/v1/nodes, GET /api/v1/node?node=1, GET /api/v1/openapi.json, GET /api/v1/topics?q=%zz"),
    *ask("GET /stats?format=json, GET /topic/settings, GET /api/v1/topic, GET /api/v1/history", TOPICS),
    *ask("GET /api/v1/clients, GET /api/v1/audit, GET /api/v1/find?q=x", TOPICS),
    *ask(f"GET /messages/export, GET /api/v1/message?id={ID}, GET /api/v1/message/body?id={ID}", TOPICS),
    *ask("GET /api/v1/channel", CHANNELS),
    *ask("GET /messages, GET /api/v1/messages", [*CHANNELS, "ours", "ours/c.dead", "audit"]),
    *ask("GET /api/v1/groups", [*CHANNELS, "ours/c.dead"]),
    *ask("GET /console, GET /console/console.css, GET /console/, GET /console/problems, GET /console/nodes"),
    *ask("GET /console/clients, GET /console/audit, GET /console/sign-in, GET /console/frame"),
    *ask("GET /console/topics, GET /console/channels, GET /console/search?q=hello", is_list=True),
    *ask(f"GET /console/topic, GET /console/message?id={ID}", ["ours", "theirs"]),
    *ask("GET /console/channel, GET /console/dead, GET /console/preview?kind=pause_channel", ["ours/c", "theirs/c"]),
    *ask("lookup GET /ping, lookup GET /info"),
    *ask("lookup GET /topics, lookup GET /nodes, lookup GET /debug", is_list=True),
    *ask("lookup GET /lookup, lookup GET /channels", TOPICS),
]

CLIENTS = [
    *ask("POST /api/v1/sign-in", body=b'{"token":"viewer"}'),
    *ask("POST /api/v1/sign-in?wrong", body=b'{"token":"unknown"}'),
    *ask("POST /api/v1/sign-out, tcp AUTH, lookup-tcp REGISTER"),
    *ask("POST /pub", SPECIAL_TOPICS, b"hello"),
    *ask("POST /mpub", TOPICS, b"hello"),
    *ask("POST /publish", TOPICS, CALL),
    *ask("POST /forward", TOPICS, FORWARDED_MESSAGE),
    *ask("POST /forward/report, GET /api/v1/hosts"),
    *ask("POST /receive", SPECIAL_CHANNELS),
    *ask("POST /settle", CHANNELS, b'{"items":[]}'),
    *ask(f"POST /failure?id={ID}", CHANNELS, b"why"),
    *ask("tcp PUB", SPECIAL_TOPICS, b"hello"),
    *ask("tcp MPUB", TOPICS, BINARY_MESSAGES),
    *ask("tcp DPUB 1", TOPICS[:-1], b"hello"),
    # Longer than --max-req-timeout.
    *ask("tcp DPUB 7200000", TOPICS[:-1], b"hello"),
    *ask("tcp SUB", SPECIAL_CHANNELS),
]

CLUSTER_CHANGES = [
    *ask(f"POST /cluster/backup?node={NODE}, POST /cluster/backup/complete"),
    *ask("GET /cluster/backup/1?file=x, PUT /cluster/backup/1, DELETE /cluster/backup/1"),
    *ask("POST /api/v1/restore", body=b'{"topic":"ours","dry_run":true}'),
    *ask("POST /api/v1/restore/part?upload=999999&offset=0", body=b"hello"),
    *ask("POST /api/v1/restore/finish", body=b'{"topic":"ours","upload":999999}'),
    *ask("POST /api/v1/node/check", body=b'{"node":"no-such-node"}'),
    *ask("PUT /config/log_level", body=b"info"),
    *ask("PUT /debug/setblockrate?rate=1, POST /debug/freememory"),
    *ask(f"POST /cluster/node/drain?node={NODE}, POST /cluster/node/undrain?node={NODE}"),
    *ask(f"POST /cluster/node/remove?node={NODE}, POST /cluster/node/drain"),
    *ask(f"POST /cluster/topic/replicas?replicas=1, POST /cluster/topic/move?from=1&to={NODE}", TOPICS),
    *act("drain_node, undrain_node, remove_node", node=NODE),
    *act("drain_node+name", ["-", "ours"], node="nobody"),
    *act("disconnect_client", ["-", "ours"], client="127.0.0.1:1"),
    *act("set_replicas", TOPICS, count=1),
    *act("move_replica", TOPICS, node="1", to=NODE),
    *act("unknown_kind"),
]

TOPIC_CHANGES = [
    *ask("POST /topic/publish, POST /topic/keys", TOPICS, b"hello"),
    *ask("POST /topic/create, POST /topic/pause, POST /topic/unpause, POST /topic/empty", TOPICS),
    *ask(f"POST /topic/configure?keep=1h, POST /topic/release_key?id={ID}", TOPICS),
    *ask("POST /topic/unpause?unaudited=true", [*SPECIAL_TOPICS, "ours/c"]),
    *act("create_topic, pause_topic, unpause_topic, empty_topic", TOPICS),
    *act("delete_topic+dry_run", [*TOPICS, "ours/c"], dry_run=True),
    *act("configure_topic", TOPICS, settings={"keep": "1h"}),
    *act("configure_topic+c+c2", TOPICS, channels={"c": {}, "c2": {}}),
    *act("configure_topic+c+x", ["ours"], channels={"c": {}, "x": {}}),
    *act("configure_topic+c+bad!", ["ours"], channels={"c": {}, "bad!": {}}),
    *act("configure_topic+c+keep", ["ours"], channels={"c": {}}, settings={"keep": "1h"}),
    *act("release_key", TOPICS, id=ID),
    *ask("lookup POST /topic/create, lookup POST /topic/delete, lookup POST /topic/tombstone?node=x:1", TOPICS),
]

CHANNEL_CHANGES = [
    *ask("POST /channel/mpub", CHANNELS, BINARY_MESSAGES),
    *ask("POST /channel/create, POST /channel/pause, POST /channel/unpause, POST /channel/empty", CHANNELS),
    *ask("POST /channel/configure?max_attempts=5, POST /channel/seek?to=begin", CHANNELS),
    *ask("POST /channel/redrive, POST /channel/discard?all=true", CHANNELS),
    *ask(f"POST /channel/retry, POST /channel/finish?id={ID}", CHANNELS),
    *act("create_channel, pause_channel, unpause_channel, empty_channel, redrive, discard, retry", CHANNELS),
    *act("empty_channel+dry_run", SPECIAL_CHANNELS, dry_run=True),
    *act("configure_channel", CHANNELS, settings={"max_attempts": "5"}),
    *act("seek", CHANNELS, to="begin"),
    *act("finish", CHANNELS, id=ID),
    *ask("lookup POST /channel/create, lookup POST /channel/delete", CHANNELS),
]

DELETIONS = [
    *ask("POST /channel/delete", CHANNELS),
    *act("delete_channel", CHANNELS),
    *ask("POST /topic/delete, POST /topic/delete?force=true", TOPICS),
    *act("delete_topic", TOPICS),
]

QUESTIONS = READS + CLIENTS + CLUSTER_CHANGES + TOPIC_CHANGES + CHANNEL_CHANGES + DELETIONS

# A caller asks these first, and the table has their audit records. The trail takes only 20 refusals of each kind in a
# minute, so at most 20 of these may be a POST that administers.
AUDITED = [
    *ask("GET /stats, GET /api/v1/find?q=hello, GET /api/v1/audit"),
    *ask("GET /api/v1/topic", ["theirs"]),
    *ask("GET /messages, GET /api/v1/messages", ["ours/c"]),
    *ask("GET /console/dead", ["ours/c"]),
    *ask("POST /api/v1/sign-in?wrong", body=b'{"token":"unknown"}'),
    *ask("POST /pub", ["theirs", "ours-new"], b"hello"),
    *ask("POST /receive", ["theirs/c"]),
    *ask("tcp PUB", ["theirs", "ours-new"], b"hello"),
    *ask("tcp SUB", ["ours/c.dead", "ours/c-new"]),
    *ask("POST /topic/publish, POST /topic/keys", ["ours"], b"hello"),
    *ask("POST /channel/unpause?reason=why&unaudited=true", ["ours/c", "ours/bad!"]),
    *ask("lookup POST /channel/delete", ["ours/c"]),
    *ask(f"POST /cluster/backup?node={NODE}, DELETE /cluster/backup/1"),
    *act("unpause_channel", ["ours/c"], reason="why", unaudited=True),
    *act("empty_channel+dry_run", ["ours/c"], dry_run=True),
    *act("configure_topic+c+x", ["ours"], channels={"c": {}, "x": {}}),
    *act("configure_channel", ["ours-new/c"], settings={"max_attempts": "5"}),
    *act("disconnect_client", client="127.0.0.1:1"),
]
