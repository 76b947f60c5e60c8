"""Works through the Python library: python_load.py threads|asyncio. drivers.py describes its input and output."""

import asyncio
import json
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from drivers import NUMBER, Order

# The tests' interpreter has OpenTelemetry, which a plain installation lacks.
sys.modules["opentelemetry"] = None  # type: ignore[assignment]
import nsquorum  # noqa: E402


def with_threads(order: Order, bodies: list[bytes], numbers: list[int]) -> None:
    done = threading.Event()

    def handle(message: nsquorum.Message) -> None:
        if order.handlerMs:
            time.sleep(order.handlerMs / 1000)
        numbers.append(int(message.body[NUMBER]))
        if len(numbers) >= order.count:
            done.set()

    def publish(first: int) -> None:
        for body in bodies[first :: order.places]:
            queue.publish(order.topic, body)

    with nsquorum.Client(order.servers) as queue:
        input("ready\n")
        if bodies:
            with ThreadPoolExecutor(order.places) as publishers:
                list(publishers.map(publish, range(order.places)))
            print("done")
        else:
            worker = queue.worker(order.topic, "c", handle, concurrency=order.places)
            worker.start()
            done.wait()
            print("done")
            worker.close()


async def with_asyncio(order: Order, bodies: list[bytes], numbers: list[int]) -> None:
    done = asyncio.Event()

    async def handle(message: nsquorum.Message) -> None:
        if order.handlerMs:
            await asyncio.sleep(order.handlerMs / 1000)
        numbers.append(int(message.body[NUMBER]))
        if len(numbers) >= order.count:
            done.set()

    async def publish(first: int) -> None:
        for body in bodies[first :: order.places]:
            await queue.publish(order.topic, body)

    async with nsquorum.AsyncClient(order.servers) as queue:
        input("ready\n")
        if bodies:
            await asyncio.gather(*map(publish, range(order.places)))
            print("done")
        else:
            worker = queue.worker(order.topic, "c", handle, concurrency=order.places)
            worker.start()
            await done.wait()
            print("done")
            await worker.close()


def main(kind: str) -> None:
    for line in sys.stdin:
        order = Order(**json.loads(line))
        bodies = Path(order.bodies).read_bytes().splitlines() if order.bodies else []
        numbers: list[int] = []
        if kind == "asyncio":
            asyncio.run(with_asyncio(order, bodies, numbers))
        else:
            with_threads(order, bodies, numbers)
        print(json.dumps(numbers))


if __name__ == "__main__":
    main(sys.argv[1])
