"""Publishes the outbox with pynsq: relay.py DATABASE TCP-ADDRESS...

A row is marked as sent after its OK. After an error, a timeout or a crash the row is published again with the same
key, and the topic stores it once. A refused row holds back its customer's rows until the relay is restarted.
"""

import asyncio
import sys
import time
from collections import defaultdict
from urllib.parse import urlencode

import nsq
import psycopg

ROWS_AT_ONCE = 500
ANSWER_S = 15
PATIENCE_S = 120


class RefusedError(Exception):
    """Repeating the publish cannot help."""


async def send(writer: nsq.Writer, topic: str, body: bytes) -> object:
    answers: asyncio.Queue[object] = asyncio.Queue()

    def on_answer(_: object, answer: bytes | nsq.Error) -> None:
        # pynsq gives one error object to all publishes that wait on the connection. It belongs to the first.
        answers.put_nowait(None if hasattr(answer, "claimed") else answer)
        if isinstance(answer, nsq.Error):
            answer.claimed = True

    writer.pub(topic, body, callback=on_answer)
    return await answers.get()


async def publish(writers: list[nsq.Writer], topic: str, body: bytes) -> None:
    """Stays with the first writer until it fails, so that a sick node does not delay every row."""
    deadline = time.monotonic() + PATIENCE_S
    while time.monotonic() < deadline:
        writer = writers[0]
        try:
            answer = await asyncio.wait_for(send(writer, topic, body), ANSWER_S)
        except asyncio.TimeoutError:
            answer = None
        if answer == b"OK":
            return
        if "E_BAD_" in str(answer):
            raise RefusedError(f"{topic} is refused: {answer}")
        if writers[0] is writer:  # Publishes that fail together move on by one node.
            writers.append(writers.pop(0))
        await asyncio.sleep(0.1)
    raise TimeoutError(f"{topic} got no OK within {PATIENCE_S} s")


async def publish_in_order(writers: list[nsq.Writer], order_key: int, rows: list[tuple[int, str, str]]) -> list[int]:
    """Returns the ids of the stored rows: all, or those before a refused row."""
    sent = []
    # Each waits for the OK of the one before: the topic's order is the order of storing.
    for row_id, dedup_key, body in rows:
        keys = urlencode({"dedup_key": dedup_key, "order_key": order_key})
        try:
            await publish(writers, f"invoices?{keys}", body.encode())
        except RefusedError as error:
            print(f"error: {error}; correct outbox row {row_id} and restart the relay", file=sys.stderr)
            break
        sent.append(row_id)
    return sent


async def relay(db: psycopg.Connection, writers: list[nsq.Writer], share: int = 0, shares: int = 1) -> None:
    """Several relays divide the customers among them: each has one share, from 0 to `shares` - 1."""
    blocked: list[int] = []
    while True:
        rows = db.execute(
            """SELECT id, dedup_key, order_key, body FROM billing.outbox
               WHERE NOT sent AND mod(order_key, %s) = %s AND order_key <> ALL(%s) ORDER BY id LIMIT %s""",
            [shares, share, blocked, ROWS_AT_ONCE],
        ).fetchall()
        if not rows:
            await asyncio.sleep(0.1)
            continue
        by_customer = defaultdict(list)
        for row_id, dedup_key, order_key, body in rows:
            by_customer[order_key].append((row_id, dedup_key, body))
        sent = set().union(*await asyncio.gather(*(publish_in_order(writers, *one) for one in by_customer.items())))
        db.execute("UPDATE billing.outbox SET sent = true, sent_at = now() WHERE id = ANY(%s)", [list(sent)])
        blocked += {order_key for row_id, _, order_key, _ in rows if row_id not in sent}


async def main(database: str, *nodes: str) -> None:
    # A Writer with several addresses would pick one at random for each publish.
    writers = [nsq.Writer(node, reconnect_interval=1) for node in nodes]
    await relay(psycopg.connect(database, autocommit=True), writers)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
