"""A pynsq producer that publishes one invoice at a time until SIGTERM, and repeats each until it is acknowledged.

producer.py HOST_NUMBER TCP_ADDRESS JOURNAL

The journal gets the line `sent POSITION` before each attempt, and `acknowledged POSITION` after an OK.
"""

import asyncio
import signal
import sys

import nsq

from invoices import TOPIC, invoice_at

PAUSE_S = 0.02


async def publish(writer, body):
    """Returns OK or an error."""
    answered = asyncio.get_running_loop().create_future()

    def on_answer(_connection, answer):
        if not answered.done():
            answered.set_result(answer)

    writer.pub(TOPIC, body.encode(), callback=on_answer)
    return await answered


async def produce(host, address, journal):
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    writer = nsq.Writer([address], reconnect_interval=0.2)
    position = 0
    while not stopping.is_set():
        await asyncio.sleep(PAUSE_S)
        # Without a connection pynsq sends nothing, so that would be no attempt.
        if not writer.conns:
            continue
        journal.write(f"sent {position}\n")
        answer = await publish(writer, invoice_at(host, position).body)
        if answer == b"OK":
            journal.write(f"acknowledged {position}\n")
            position += 1
        elif "E_BAD_" in str(answer):
            sys.exit(f"the invoice at position {position} is refused: {answer}")


if __name__ == "__main__":
    with open(sys.argv[3], "a", buffering=1) as file:
        asyncio.run(produce(int(sys.argv[1]), sys.argv[2], file))
