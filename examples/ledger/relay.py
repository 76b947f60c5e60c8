"""Publishes the outbox: relay.py DATABASE HTTP-ADDRESS...

A row is marked as sent once it is stored. After an outage or a crash the row is published again with the same key, and
the topic stores it once. A refused row holds back its customer's rows, and is tried again every few seconds: the
cause may pass, as a denial does while tokens are replaced, or somebody may correct the row.
"""

import asyncio
import sys
import time
from collections import defaultdict

import nsquorum
import psycopg

# Each customer among these rows takes one connection.
ROWS_AT_ONCE = 200
PAUSE_AFTER_REFUSAL_S = 5


async def relay(db: psycopg.Connection, queue: nsquorum.AsyncClient, share: int = 0, shares: int = 1) -> None:
    """Several relays divide the customers among them: each has one share, from 0 to `shares` - 1."""
    blocked_until: dict[int, float] = {}

    async def publish_in_order(order_key: int, rows: list[tuple[int, str, str]]) -> list[int]:
        """Returns the ids of the stored rows. Each waits for the one before, because that gives the topic's order."""
        sent = []
        try:
            for row_id, dedup_key, body in rows:
                await queue.publish("invoices", body, dedup_key=dedup_key, order_key=str(order_key))
                sent.append(row_id)
        except nsquorum.Refused as error:
            print(f"error: outbox row {row_id} is refused, and its customer waits: {error}", file=sys.stderr)
            blocked_until[order_key] = time.monotonic() + PAUSE_AFTER_REFUSAL_S
        except nsquorum.Unavailable as error:
            print(f"outbox row {row_id} will be published again: {error}", file=sys.stderr)
        return sent

    while True:
        now = time.monotonic()
        blocked_until = {order_key: until for order_key, until in blocked_until.items() if until > now}
        # These queries block the event loop, but no publish is under way meanwhile.
        rows = db.execute(
            """SELECT id, dedup_key, order_key, body FROM billing.outbox
               WHERE NOT sent AND mod(order_key, %s) = %s AND order_key <> ALL(%s) ORDER BY id LIMIT %s""",
            [shares, share, list(blocked_until), ROWS_AT_ONCE],
        ).fetchall()
        if not rows:
            await asyncio.sleep(0.1)
            continue
        by_customer = defaultdict(list)
        for row_id, dedup_key, order_key, body in rows:
            by_customer[order_key].append((row_id, dedup_key, body))
        sent = set().union(*await asyncio.gather(*(publish_in_order(*one) for one in by_customer.items())))
        db.execute("UPDATE billing.outbox SET sent = true, sent_at = now() WHERE id = ANY(%s)", [list(sent)])


async def main(database: str, *nodes: str) -> None:
    await relay(psycopg.connect(database, autocommit=True), nsquorum.AsyncClient(nodes))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
