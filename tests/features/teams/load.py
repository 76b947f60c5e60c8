"""A producer and a consumer at each node, which reconnect and retry as applications do."""

import collections
import concurrent.futures
import contextlib
import json
import select
import threading

from harness import nsq_tcp
from harness.waiting import until

from fixture import NODES, next_frame

PLANTED = {"dedup": "Dq7xKw2vZr", "order": "Om4jYc9tHb", "text": "Tn8fLs3gPu"}
KEY_RULES = "dedup_key=json:/dedup order_key=json:/order"


def body(name):
    return json.dumps({field: f"{marker}-{name}" for field, marker in PLANTED.items()})


class Load:
    """On invoices/billing. The end of `with` checks that each acknowledged body came, and under only one id."""

    def __init__(self, test, token=None):
        self.test, self.token = test, token
        self.acknowledged = [0 for _ in NODES]
        self.ids = collections.defaultdict(set)
        self.refusals = set()
        self.stopping = threading.Event()

    def __enter__(self):
        self.pool = concurrent.futures.ThreadPoolExecutor(2 * len(NODES))
        self.tasks = [self.pool.submit(self.run, work, n) for work in (self.produce, self.consume) for n in NODES]
        return self

    def __exit__(self, failure, *_):
        try:
            if not failure:
                self.until_progress()
                sent = [body(f"{node}-{n}") for node in NODES for n in range(self.acknowledged[node])]
                self.test.until_equal(lambda: [one for one in sent if one not in self.ids][:5], [])
        finally:
            self.stopping.set()
            self.pool.shutdown()
        for task in self.tasks:
            task.result()
        self.test.assertEqual([one for one, ids in self.ids.items() if len(ids) > 1], [])

    def until_progress(self):
        goal = [count + 5 for count in self.acknowledged]
        until(
            lambda: all(self.acknowledged[node] >= goal[node] for node in NODES) or self.refusals,
            "every node takes publishes",
        )

    def run(self, work, node):
        while not self.stopping.wait(0.01):
            with contextlib.suppress(OSError, nsq_tcp.Closed), nsq_tcp.Client(self.test.port(node)) as client:
                if self.token:
                    self.request(client, b"AUTH", self.token.encode())
                work(client, node)

    def request(self, client, *command):
        client.command(*command)
        kind, data = client.frame()
        if kind == nsq_tcp.ERROR:
            self.refusals.add(data)
            raise nsq_tcp.Closed

    def produce(self, client, node):
        while not self.stopping.wait(0.01):
            self.request(client, b"PUB invoices", body(f"{node}-{self.acknowledged[node]}").encode())
            self.acknowledged[node] += 1

    def consume(self, client, _node):
        self.request(client, b"SUB invoices billing")
        client.command(b"RDY 50")
        while not self.stopping.is_set():
            if client.buffer or select.select([client.socket], [], [], 0.1)[0]:
                kind, data = next_frame(client)
                if kind == nsq_tcp.MESSAGE:
                    self.ids[data[26:].decode()].add(data[10:26])
                    client.command(b"FIN " + data[10:26])
                else:
                    client.command(b"NOP")
