"""The two clients, which differ only in how they wait."""

import time
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Generic, TypeVar

from ._async_transport import AsyncTransport
from ._blocking_transport import BlockingTransport
from ._channel import Channel
from ._durations import Duration, seconds
from ._handling import Options
from ._message import Message
from ._outcomes import Published, PublishedBatch
from ._publishing import Outgoing, publish, publish_batch
from ._retries import Budget, Call, Cluster
from ._settings import find_nodes
from ._tls import File
from ._worker import AsyncWorker, Worker

LEASE_S = 60

Transport = TypeVar("Transport")


def options_of(concurrency: int, typed_reasons: bool, handler_timeout: Duration | None) -> Options:
    handler_timeout_s = None if handler_timeout is None else seconds("handler_timeout", handler_timeout)
    return Options(concurrency, typed_reasons, handler_timeout_s)


class BaseClient(Generic[Transport]):
    _transport_class: type[Transport]

    def __init__(
        self,
        servers: str | Sequence[str] | None = None,
        *,
        token: str | None = None,
        token_file: File | None = None,
        ca_file: File | None = None,
        cert_file: File | None = None,
        key_file: File | None = None,
        timeout: Duration = 30,
        prefer_leader: bool = True,
    ) -> None:
        """Connects at the first request. `timeout` bounds a publish with all its retries. Numbers are seconds.

        Without `servers`, what is not given comes from NSQUORUM_SERVER, NSQUORUM_TOKEN_FILE, NSQUORUM_TLS_CA,
        NSQUORUM_TLS_CERT and NSQUORUM_TLS_KEY. The token's file is read again after a denial.

        `prefer_leader` moves each topic's requests to the server that leads the topic, where they cost least.
        """
        self._cluster = Cluster(find_nodes(servers, token, token_file, ca_file, cert_file, key_file), prefer_leader)
        self._timeout_s = seconds("timeout", timeout)
        self._budget = Budget()
        self._transport = self._transport_class()

    def _call(self, timeout: Duration | None) -> Call:
        timeout_s = self._timeout_s if timeout is None else seconds("timeout", timeout)
        return Call(self._cluster, self._budget, time.monotonic() + timeout_s)


class Client(BaseClient[BlockingTransport]):
    """A client whose calls block. Share one among all threads."""

    _transport_class = BlockingTransport

    def publish(
        self,
        topic: str,
        body: bytes | str,
        *,
        dedup_key: str | None = None,
        order_key: str | None = None,
        delay: Duration | None = None,
        headers: Mapping[str, str] | None = None,
        timeout: Duration | None = None,
    ) -> Published:
        """Returns once the message is stored, or raises `Refused` or `Unavailable`."""
        call = self._call(timeout)
        message = Outgoing(body, dedup_key=dedup_key, order_key=order_key, delay=delay, headers=headers)
        steps = publish(call, topic, message)
        return self._transport.run(steps)

    def publish_batch(
        self,
        topic: str,
        bodies: Iterable[bytes | str | Outgoing],
        *,
        order_key: str | None = None,
        headers: Mapping[str, str] | None = None,
        timeout: Duration | None = None,
    ) -> PublishedBatch:
        """Stores all messages in their order, or none. Raises as `publish` does."""
        call = self._call(timeout)
        steps = publish_batch(call, topic, bodies, order_key, headers)
        return self._transport.run(steps)

    def worker(
        self,
        topic: str,
        channel: str,
        handler: Callable[[Message], object],
        *,
        concurrency: int = 1,
        lease: Duration = LEASE_S,
        client_id: str | None = None,
        patient: bool = True,
        typed_reasons: bool = True,
        handler_timeout: Duration | None = None,
    ) -> Worker:
        """Makes a worker for `run` or `start`. A handler finishes its message by returning, and fails it by raising.

        A `patient` worker outlasts denials once it has been served.
        `typed_reasons` adds an exception's type and root cause to the reason.
        After `handler_timeout` a lease is not extended any more. The handler's thread cannot be cancelled.
        """
        source = Channel(self._cluster, topic, channel, seconds("lease", lease), client_id, patient)
        options = options_of(concurrency, typed_reasons, handler_timeout)
        return Worker(source, handler, options)

    def close(self) -> None:
        """Closes the idle connections. Workers have their own."""
        self._transport.close()

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncClient(BaseClient[AsyncTransport]):
    """A client for one event loop of asyncio. A publish that is cancelled may be stored."""

    _transport_class = AsyncTransport

    async def publish(
        self,
        topic: str,
        body: bytes | str,
        *,
        dedup_key: str | None = None,
        order_key: str | None = None,
        delay: Duration | None = None,
        headers: Mapping[str, str] | None = None,
        timeout: Duration | None = None,
    ) -> Published:
        """Returns once the message is stored, or raises `Refused` or `Unavailable`."""
        call = self._call(timeout)
        message = Outgoing(body, dedup_key=dedup_key, order_key=order_key, delay=delay, headers=headers)
        steps = publish(call, topic, message)
        return await self._transport.run_in_turn(steps, call.deadline)

    async def publish_batch(
        self,
        topic: str,
        bodies: Iterable[bytes | str | Outgoing],
        *,
        order_key: str | None = None,
        headers: Mapping[str, str] | None = None,
        timeout: Duration | None = None,
    ) -> PublishedBatch:
        """Stores all messages in their order, or none. Raises as `publish` does."""
        call = self._call(timeout)
        steps = publish_batch(call, topic, bodies, order_key, headers)
        return await self._transport.run_in_turn(steps, call.deadline)

    def worker(
        self,
        topic: str,
        channel: str,
        handler: Callable[[Message], Awaitable[object]],
        *,
        concurrency: int = 1,
        lease: Duration = LEASE_S,
        client_id: str | None = None,
        patient: bool = True,
        typed_reasons: bool = True,
        handler_timeout: Duration | None = None,
    ) -> AsyncWorker:
        """Makes a worker for `run` or `start`. A handler finishes its message by returning, and fails it by raising.

        A `patient` worker outlasts denials once it has been served.
        `typed_reasons` adds an exception's type and root cause to the reason.
        After `handler_timeout` a handler is cancelled, and its lease is not extended any more.
        """
        source = Channel(self._cluster, topic, channel, seconds("lease", lease), client_id, patient)
        options = options_of(concurrency, typed_reasons, handler_timeout)
        return AsyncWorker(source, handler, options)

    async def close(self) -> None:
        """Closes the idle connections. Workers have their own."""
        self._transport.close()

    async def __aenter__(self) -> "AsyncClient":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
