"""The rules of a publish."""

import logging
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from . import _tracing
from ._durations import Duration, milliseconds, seconds
from ._http import Request, Response, Steps
from ._outcomes import Published, PublishedBatch, Refused, Unavailable
from ._retries import Call

log = logging.getLogger("nsquorum")

# The server's limits. A trace context that would exceed one is left out.
HEADERS_MAX = 16
HEADER_BYTES_MAX = 2048
BATCH_HEADER_BYTES_MAX = 4 << 20
WARNED_TOPICS_MAX = 10_000


@dataclass
class Receipt:
    id: str | None
    duplicates: int | None
    header_count: int


def read_receipt(response: Response) -> Receipt:
    if response.body != b"OK":
        raise ValueError("the body is not OK")
    headers = response.headers
    duplicates = None
    if "x-nsq-duplicate" in headers:
        duplicates = int(headers["x-nsq-duplicate"] == "true")
    if "x-nsq-duplicates" in headers:
        duplicates = int(headers["x-nsq-duplicates"])
    return Receipt(
        id=headers.get("x-nsq-id"),
        duplicates=duplicates,
        header_count=int(headers.get("x-nsq-headers", 0)),
    )


def bytes_of(body: bytes | str) -> bytes:
    if isinstance(body, str):
        return body.encode()
    if not isinstance(body, bytes | bytearray | memoryview):
        raise TypeError(f"a body is bytes or str, not {type(body).__name__}")
    return bytes(body)


def query_of(topic: str, **keys: str | None) -> dict[str, str]:
    return checked_texts({"topic": topic} | {name: key for name, key in keys.items() if key is not None})


def checked_texts(texts: Mapping[str, str]) -> dict[str, str]:
    for name, value in texts.items():
        if not isinstance(name, str) or not isinstance(value, str):
            raise TypeError(f"{name!r} and its value must be str, and the value is {type(value).__name__}")
    return dict(texts)


def with_context(headers: dict[str, str], context: dict[str, str], message_count: int) -> dict[str, str]:
    if not context or any(name.lower() in ("traceparent", "tracestate") for name in headers):
        return headers
    both = headers | context
    text_bytes = sum(len((name + value).encode()) for name, value in both.items())
    # A checksum, and two lengths for each header.
    stored_bytes = text_bytes + 4 + 4 * len(both)
    if len(both) > HEADERS_MAX or text_bytes > HEADER_BYTES_MAX:
        return headers
    if stored_bytes * message_count > BATCH_HEADER_BYTES_MAX:
        return headers
    return both


class Publisher:
    def __init__(self) -> None:
        self._warned_topics: set[str] = set()

    def publish(
        self,
        call: Call,
        topic: str,
        body: bytes | str,
        dedup_key: str | None,
        order_key: str | None,
        delay: Duration | None,
        headers: Mapping[str, str] | None,
    ) -> Steps[Published]:
        query = query_of(topic, dedup_key=dedup_key, order_key=order_key)
        if delay is not None:
            query["defer"] = str(milliseconds(seconds("delay", delay)))
        request = Request("/pub", query, bytes_of(body))
        receipt = yield from self._store(call, request, checked_texts(headers or {}), None)
        return Published(id=receipt.id, is_duplicate=receipt.duplicates == 1)

    def publish_batch(
        self,
        call: Call,
        topic: str,
        bodies: Iterable[bytes | str],
        order_key: str | None,
        headers: Mapping[str, str] | None,
    ) -> Steps[PublishedBatch]:
        if isinstance(bodies, str | bytes | Mapping):
            raise TypeError(f"bodies is a list of messages, not {type(bodies).__name__}")
        parts = [len(body).to_bytes(4, "big") + body for body in map(bytes_of, bodies)]
        if not parts:
            return PublishedBatch(duplicates=0)
        query = query_of(topic, binary="true", order_key=order_key)
        request = Request("/mpub", query, len(parts).to_bytes(4, "big") + b"".join(parts))
        receipt = yield from self._store(call, request, checked_texts(headers or {}), len(parts))
        return PublishedBatch(duplicates=receipt.duplicates)

    def _store(self, call: Call, request: Request, headers: dict[str, str], batch_count: int | None) -> Steps[Receipt]:
        topic = request.query["topic"]
        with _tracing.sending(topic, call, batch_count) as context:
            traced = with_context(headers, context, batch_count or 1)
            query = dict(request.query) | {f"header.{name}": value for name, value in traced.items()}
            try:
                receipt = yield from call.ask(replace(request, query=query), read_receipt)
            except Refused as refusal:
                if not call.may_be_stored:
                    raise
                detail = f"{refusal.detail}, but an earlier attempt may have stored the message"
                raise Unavailable(refusal.code, detail, may_be_stored=True) from None
            if receipt.header_count < len(headers):
                detail = "the message is stored, but its headers may be lost: check the server and proxies"
                raise Unavailable("HEADERS_NOT_CONFIRMED", detail, may_be_stored=True)
        if call.may_be_stored and receipt.duplicates is None:
            self._warn_once(topic)
        return receipt

    def _warn_once(self, topic: str) -> None:
        if topic not in self._warned_topics and len(self._warned_topics) < WARNED_TOPICS_MAX:
            self._warned_topics.add(topic)
            log.warning("a retried publish to %s may be stored twice, unless the topic has a dedup_key", topic)
