"""A release's data.tar.xz: a folder for each case, and expected.json, which says what the folders hold."""

import json
import tarfile
from pathlib import Path
from typing import Any, NotRequired, TypedDict

FILE = "data.tar.xz"
# A node needs none of these, and the logs name the machine that wrote them.
LEFT_OUT = ("ballast", "graveyard", "cluster.json", "node-?.log", "LOG", "LOG.old.*")
# Defaults that may change. expected.json has each setting under the key `OWNER NAME`, also if nobody has written it.
# There, these values are always defaults. `data_dead_letters` checks that a written value stays.
UNPROMISED_DEFAULTS = [("http_receive", "off")]

# By message id: the lowest and the highest `attempts` of the next delivery, and the Unix time when it is due, or 0.
Pending = dict[str, tuple[int, int, float]]


class Topic(TypedDict):
    paused: bool
    count: int  # message_count of /stats
    last: int  # the highest message id
    messages: dict[str, tuple[int, int, int, int]]  # by id: length, CRC-32, earliest and latest timestamp
    channels: dict[str, Pending]
    paused_channels: list[str]
    waiting: Pending  # for the first channel of a topic that has none


class KeyedMessage(TypedDict):
    id: str
    body: str  # base64
    dedup_key: str
    order_key: str


class Contents(TypedDict):
    """What a case that holds "topics" must have. The other cases have their types in their own modules."""

    topics: dict[str, Topic]
    deleted: dict[str, int]  # the highest message id of each deleted topic
    with_settings: NotRequired[dict[str, dict[str, object]]]  # `data_settings.shown` by topic; from feature level 8 on
    # From feature level 12 on:
    with_failures: NotRequired[dict[str, dict[str, object]]]  # `data_failures.shown` by topic
    with_limit: NotRequired[str]  # the name of a topic that has reached `max_bytes`
    with_keys: NotRequired[dict[str, list[KeyedMessage]]]  # by topic


def empty_topic(last: int) -> Topic:
    return Topic(paused=False, count=0, last=last, messages={}, channels={}, paused_channels=[], waiting={})


def pack(folder: Path, release: Path) -> None:
    def portable(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
        member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
        return None if any(Path(member.name).match(pattern) for pattern in LEFT_OUT) else member

    # The large dictionary of preset 9 finds what the replicas have in common.
    with tarfile.open(release / FILE, "w:xz", preset=9) as archive:
        for path in sorted(folder.iterdir()):
            archive.add(path, path.name, filter=portable)


def without_unpromised_defaults(fields: dict[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in fields.items() if (key.split(" ")[-1], value) not in UNPROMISED_DEFAULTS}


def unpack(release: Path, folder: Path) -> dict[str, Any]:
    """Returns the expected contents by case."""
    with tarfile.open(release / FILE) as archive:
        archive.extraction_filter = lambda member, _: member  # the modes are part of what the release wrote
        archive.extractall(folder)
    expected = json.loads((folder / "expected.json").read_text(), object_hook=without_unpromised_defaults)
    cases: dict[str, Any] = expected["cases"]
    return cases
