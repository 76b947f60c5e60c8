"""The consumer, with pynsq: ledger.py DATABASE TCP-ADDRESS...

It neither sorts invoices nor counts attempts: the channel delivers each customer's invoices in order, and keeps an
invoice that fails too often as a dead letter.
"""

import json
import sys

import nsq
import psycopg

import relay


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


def main(database: str, *nodes: str) -> None:
    db = psycopg.connect(database, autocommit=True)
    writers = [nsq.Writer(node, reconnect_interval=1) for node in nodes]

    async def handle(message: nsq.Message) -> None:
        try:
            invoice = json.loads(message.body)
            post(db, invoice)
            # Also if the inbox had the invoice: a crash or a restore of the queue may have lost the first confirmation.
            await relay.publish(writers, "confirmations", confirmation(invoice))
        except psycopg.OperationalError as error:
            # Without its database this process would fail every invoice, and make dead letters of good ones.
            sys.exit(f"the database is not available: {error}")
        except (psycopg.Error, ValueError, relay.RefusedError, TimeoutError) as error:
            print(f"message {message.id.decode()} failed: {error}", file=sys.stderr)
            # Without back-off, which would slow down the other customers too.
            message.requeue(delay=1, backoff=False)
        else:
            message.finish()

    nsq.Reader("invoices", "ledger", message_handler=handle, nsqd_tcp_addresses=list(nodes), max_in_flight=30)
    nsq.run()


if __name__ == "__main__":
    main(*sys.argv[1:])
