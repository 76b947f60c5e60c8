"""The consumer: ledger.py DATABASE HTTP-ADDRESS...

It neither sorts invoices nor counts attempts: the channel delivers each customer's invoices in order, and keeps an
invoice that fails too often as a dead letter.
"""

import asyncio
import json
import sys
from concurrent.futures import ThreadPoolExecutor

import nsquorum
import psycopg


def post(db: psycopg.Connection, invoice: dict[str, object]) -> None:
    """Posts an invoice once, however often it is delivered."""
    with db.transaction():
        is_new = db.execute("INSERT INTO ledger.inbox VALUES (%(number)s) ON CONFLICT DO NOTHING", invoice).rowcount
        if is_new:
            db.execute(
                """INSERT INTO ledger.postings (number, customer, currency, cents)
                   VALUES (%(number)s, %(customer)s, %(currency)s, %(cents)s)""",
                invoice,
            )


def confirmation(invoice: dict[str, object]) -> bytes:
    """Has no timestamp or random id, because the topic refuses a known key with other bytes."""
    return json.dumps({"number": invoice["number"], "customer": invoice["customer"], "status": "posted"}).encode()


async def main(database: str, *nodes: str) -> None:
    db = psycopg.connect(database, autocommit=True)
    # The handlers take turns at the one connection. On the event loop, a slow query would let their leases end.
    db_thread = ThreadPoolExecutor(1)
    queue = nsquorum.AsyncClient(nodes)

    async def handle(message: nsquorum.Message) -> None:
        invoice = json.loads(message.body)
        try:
            await asyncio.get_running_loop().run_in_executor(db_thread, post, db, invoice)
        except psycopg.OperationalError as error:
            # Without its database this process would fail every invoice, and make dead letters of good ones.
            sys.exit(f"the database is not available: {error}")
        # Also if the inbox had the invoice: a crash or a restore of the queue may have lost the first confirmation.
        await queue.publish("confirmations", confirmation(invoice))

    await queue.worker("invoices", "ledger", handle, concurrency=30).run()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
