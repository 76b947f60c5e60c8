"""The rules of a publish."""

import json
import os
from collections.abc import Iterable, Mapping
from dataclasses import KW_ONLY, dataclass, field, replace

from . import _tracing
from ._durations import Duration, milliseconds, seconds
from ._http import CALL_ID_BYTES, Request, Response, Steps, encode_query
from ._message import Headers
from ._outcomes import Published, PublishedBatch, Refused, Unavailable
from ._retries import Call

# The server's limits. A trace context that would exceed one is left out.
HEADERS_MAX = 16
HEADER_BYTES_MAX = 2048
BATCH_HEADER_BYTES_MAX = 4 << 20


@dataclass(frozen=True)
class Outgoing:
    """A message for `publish_batch` that has its own keys, delay or headers."""

    body: bytes | str = field(repr=False)
    _: KW_ONLY
    dedup_key: str | None = None
    order_key: str | None = None
    delay: Duration | None = None
    headers: Mapping[str, str] | None = field(default=None, repr=False)


@dataclass
class Receipt:
    id: str | None
    duplicates: int | None


def read_receipt(response: Response) -> Receipt:
    answer = json.loads(response.body)
    # The only field that every confirmation has.
    if not isinstance(answer["once"], bool):
        raise ValueError("the body is no confirmation")
    return Receipt(id=answer.get("id"), duplicates=answer.get("duplicates"))


def bytes_of(body: bytes | str) -> bytes:
    if isinstance(body, str):
        return body.encode()
    if not isinstance(body, bytes | bytearray | memoryview):
        raise TypeError(f"a body is bytes or str, not {type(body).__name__}")
    return bytes(body)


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


def in_batch(given: bytes | str | Outgoing, order_key: str | None, headers: Mapping[str, str] | None) -> Outgoing:
    """A message's own order key and headers take precedence over those of its batch."""
    if not isinstance(given, Outgoing):
        return Outgoing(given, order_key=order_key, headers=headers)
    if given.order_key is not None:
        order_key = given.order_key
    own = Headers(checked_texts(given.headers or {}))
    inherited = {name: value for name, value in (headers or {}).items() if name not in own}
    return replace(given, order_key=order_key, headers=inherited | own)


def u32(number: int) -> bytes:
    return number.to_bytes(4, "big")


def encode_messages(messages: list[Outgoing], context: dict[str, str]) -> bytes:
    parts = [u32(len(messages))]
    for message in messages:
        keys = {"dedup_key": message.dedup_key, "order_key": message.order_key}
        query = checked_texts({name: key for name, key in keys.items() if key is not None})
        headers = with_context(checked_texts(message.headers or {}), context, len(messages))
        text = encode_query(query | {f"header.{name}": value for name, value in sorted(headers.items())}).encode()
        delay_ms = 0 if message.delay is None else milliseconds(seconds("delay", message.delay))
        body = bytes_of(message.body)
        parts += [u32(delay_ms), u32(len(text)), text, u32(len(body)), body]
    return b"".join(parts)


def publish(call: Call, topic: str, message: Outgoing) -> Steps[Published]:
    receipt = yield from store(call, topic, [message], None)
    return Published(id=receipt.id, is_duplicate=receipt.duplicates == 1)


def publish_batch(
    call: Call,
    topic: str,
    bodies: Iterable[bytes | str | Outgoing],
    order_key: str | None,
    headers: Mapping[str, str] | None,
) -> Steps[PublishedBatch]:
    if isinstance(bodies, str | bytes | Mapping):
        raise TypeError(f"bodies is a list of messages, not {type(bodies).__name__}")
    messages = [in_batch(body, order_key, headers) for body in bodies]
    if not messages:
        return PublishedBatch(duplicates=0)
    receipt = yield from store(call, topic, messages, len(messages))
    return PublishedBatch(duplicates=receipt.duplicates)


def store(call: Call, topic: str, messages: list[Outgoing], batch_count: int | None) -> Steps[Receipt]:
    query = checked_texts({"topic": topic})
    with _tracing.sending(topic, call, batch_count) as context:
        # A resend has another trace context, so it is recognised without one.
        content = encode_messages(messages, {})
        sent = encode_messages(messages, context) if context else content
        # The id comes from the system, because a generator's state would repeat after a fork.
        call_id = os.urandom(CALL_ID_BYTES)
        if earlier := call.cluster.resends.take(topic, content):
            call_id = earlier.id
            call.unknown_since = earlier.since
        try:
            return (yield from call.ask(Request("/publish", query, call_id + u32(0) + sent), read_receipt))
        except BaseException as error:
            is_forgotten = isinstance(error, Refused) and error.code == "CALL_FORGOTTEN"
            if call.unknown_since is not None and not is_forgotten:
                call.cluster.resends.keep(topic, content, call_id, call.unknown_since)
            if not isinstance(error, Refused) or not (call.has_unknown_attempt or is_forgotten):
                raise
            detail = f"{error.detail}, but an earlier attempt may have stored the message"
            raise Unavailable(error.code, detail, may_be_stored=True) from None
