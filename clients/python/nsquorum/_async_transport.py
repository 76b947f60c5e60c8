"""Carries steps out in an event loop."""

import asyncio
import time

from ._async_connection import Connection, connect, timeout
from ._http import NoResponse, Response, Send, Sleep, Steps, T
from ._outcomes import Unavailable
from ._pool import CONNECTIONS_MAX, Pool


class AsyncTransport:
    def __init__(self) -> None:
        self._pool: Pool[Connection] = Pool()
        self._turns = asyncio.Semaphore(CONNECTIONS_MAX)

    async def run_in_turn(self, steps: Steps[T], deadline: float) -> T:
        """Keeps a `gather` of many thousand calls from opening a connection for each."""
        try:
            async with timeout(deadline - time.monotonic() if self._turns.locked() else None):
                await self._turns.acquire()
        except asyncio.TimeoutError:
            detail = f"the time ran out behind {CONNECTIONS_MAX} other calls"
            raise Unavailable("NO_ANSWER", detail, may_be_stored=False) from None
        try:
            return await self.run(steps)
        finally:
            self._turns.release()

    async def run(self, steps: Steps[T]) -> T:
        try:
            step = next(steps)
            while True:
                if isinstance(step, Sleep):
                    await asyncio.sleep(step.seconds)
                    step = next(steps)
                else:
                    step = steps.send(await self._send(step))
        except StopIteration as end:
            result: T = end.value
            return result
        finally:
            steps.close()

    async def _send(self, send: Send) -> Response | NoResponse:
        try:
            connection = self._pool.take(send.node) or await connect(send)
        except (OSError, asyncio.TimeoutError) as error:
            return NoResponse(error, was_sent=False)
        send.address = connection.address
        response = None
        try:
            response = await connection.exchange(send)
            return response
        except OSError as error:
            return NoResponse(error, was_sent=True)
        finally:
            if response and response.keeps_connection:
                self._pool.put(send.node, connection)
            else:
                connection.close()

    def close(self) -> None:
        self._pool.close()
