"""Spans, if OpenTelemetry is installed."""

from collections.abc import Iterator
from contextlib import contextmanager

from ._message import Message
from ._outcomes import Error
from ._retries import Call
from ._settings import Node

try:
    from opentelemetry import trace
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
except ImportError:
    IS_INSTALLED = False
else:
    IS_INSTALLED = True
    TRACER = trace.get_tracer("nsquorum")
    PROPAGATOR = TraceContextTextMapPropagator()

# No message has room for more, and a proxy may refuse a long header.
VALUE_LENGTH_MAX = 2048


def attributes_of(operation: str, topic: str, node: Node) -> dict[str, str | int]:
    return server_attributes(node) | {
        "messaging.system": "nsquorum",
        "messaging.operation.name": operation,
        "messaging.operation.type": operation,
        "messaging.destination.name": topic,
    }


def server_attributes(node: Node) -> dict[str, str | int]:
    return {"server.address": node.host, "server.port": node.port}


def type_name(error: Exception) -> str:
    kind = type(error)
    if kind.__module__ == "builtins":
        return kind.__qualname__
    return f"{kind.__module__}.{kind.__qualname__}"


@contextmanager
def sending(topic: str, call: Call, batch_count: int | None) -> Iterator[dict[str, str]]:
    """Gives the HTTP headers that carry the span's context. The node adds that to the messages."""
    if not IS_INSTALLED:
        yield {}
        return
    attributes = attributes_of("send", topic, call.cluster.routes.preferred)
    if batch_count is not None:
        attributes["messaging.batch.message_count"] = batch_count
    with TRACER.start_as_current_span(f"send {topic}", kind=trace.SpanKind.PRODUCER, attributes=attributes) as span:
        context: dict[str, str] = {}
        PROPAGATOR.inject(context)
        try:
            yield {f"X-NSQ-{name}": value for name, value in context.items() if 0 < len(value) <= VALUE_LENGTH_MAX}
        except Exception as error:
            span.set_attribute("error.type", error.code if isinstance(error, Error) else type_name(error))
            raise
        finally:
            if call.tried_node:
                span.set_attributes(server_attributes(call.tried_node))


@contextmanager
def processing(topic: str, channel: str, message: Message, node: Node) -> Iterator[None]:
    if not IS_INSTALLED:
        yield
        return
    attributes = attributes_of("process", topic, node)
    attributes["messaging.consumer.group.name"] = channel
    attributes["messaging.message.id"] = message.id
    parent = PROPAGATOR.extract(message.headers)
    producer = trace.get_current_span(parent).get_span_context()
    links = [trace.Link(producer)] if producer.is_valid else []
    with TRACER.start_as_current_span(f"process {topic}", parent, trace.SpanKind.CONSUMER, attributes, links) as span:
        try:
            yield
        except Exception as error:
            span.set_attribute("error.type", type_name(error))
            raise
