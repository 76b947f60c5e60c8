"""A faulty network between clients and nodes. It passes bytes on, so connections and TLS are the real ones."""

import asyncio
import contextlib
import functools
import random
import threading

READ_BYTES = 64 << 10


class Network:
    """`urls` has one address for each node. A connection breaks at so large a share of what the nodes send."""

    def __init__(self, nodes, loss, seed):
        self.loss = loss
        self.dice = random.Random(seed)
        self.lost_answers = 0
        self.loop = asyncio.new_event_loop()
        self.requests_pass = asyncio.Event()
        self.answers_pass = asyncio.Event()
        self.requests_pass.set()
        self.answers_pass.set()
        self.servers = [self.loop.run_until_complete(self.listen(node)) for node in nodes]
        self.urls = [f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}" for server in self.servers]
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    async def listen(self, node):
        return await asyncio.start_server(functools.partial(self.connect, node), "127.0.0.1", 0)

    async def connect(self, node, from_client, to_client):
        with contextlib.suppress(OSError), contextlib.closing(to_client):
            from_node, to_node = await asyncio.open_connection("127.0.0.1", node.ports.port("https"))
            with contextlib.closing(to_node):
                await asyncio.gather(self.pass_requests(from_client, to_node), self.pass_answers(from_node, to_client))

    async def pass_requests(self, from_client, to_node):
        with contextlib.suppress(OSError), contextlib.closing(to_node):
            while data := await from_client.read(READ_BYTES):
                await self.requests_pass.wait()
                # A client's system sends nothing more after a reset, but it does after a plain close.
                if from_client.exception():
                    return
                to_node.write(data)

    async def pass_answers(self, from_node, to_client):
        with contextlib.suppress(OSError), contextlib.closing(to_client):
            while data := await from_node.read(READ_BYTES):
                await self.answers_pass.wait()
                if self.dice.random() < self.loss:
                    self.lost_answers += 1
                    return
                to_client.write(data)

    @contextlib.contextmanager
    def partitioned(self, requests_pass):
        """Bytes wait, as they do in the sender's system. Requests that pass are stored, but get no answer."""
        closed = [self.answers_pass] if requests_pass else [self.answers_pass, self.requests_pass]
        for direction in closed:
            self.loop.call_soon_threadsafe(direction.clear)
        try:
            yield
        finally:
            for direction in closed:
                self.loop.call_soon_threadsafe(direction.set)


class HeldHandshakes(Network):
    """Accepts each connection, but passes none of its bytes on until `release`."""

    def __init__(self, node):
        # One event for each connection so far.
        self.held = []
        super().__init__([node], loss=0, seed=0)

    async def connect(self, node, from_client, to_client):
        released = asyncio.Event()
        self.held.append(released)
        await released.wait()
        await super().connect(node, from_client, to_client)

    def release(self, number):
        self.loop.call_soon_threadsafe(self.held[number].set)
