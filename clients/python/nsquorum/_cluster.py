"""What a client and its workers know about their nodes, and how each attempt changes that."""

import time

from ._cluster_name import ClusterName
from ._failures import Failure, Kind, of_response
from ._http import Request, Response, Send
from ._resends import Resends
from ._routes import Routes
from ._settings import Node
from ._transport import Transport

# Above the nodes' --publish-timeout of 5 s: a node cannot drop the publish of a client that has left.
SILENCE_MAX_S = 6
PROBE_MAX_S = 1
# A probe leaves most of the call's time to the request itself.
PROBE_SHARE_MAX = 0.25
PING = Request("/ping", {"wait": "false"}, method="GET")
# A forwarding node refuses a request with this header.
SEEKS_LEADER = {"X-NSQ-Seeks-Leader": "true"}


async def ping(transport: Transport, node: Node, headers: dict[str, str], deadline: float) -> Response:
    """Silence gives an empty response."""
    send = Send(node, PING.encode(node, headers), deadline, SILENCE_MAX_S)
    response = await transport.send(send)
    if isinstance(response, Failure) and send.address:
        node.addresses.note_failure(send.address)
    return Response() if isinstance(response, Failure) else response


class Cluster:
    def __init__(self, nodes: list[Node], prefer_leader: bool) -> None:
        self.nodes = nodes
        self.name = ClusterName()
        # Each call that ends while the addresses are asked halves the first one's time, so that short calls pass it.
        self.first_limit_s: float = PROBE_MAX_S
        self.resends = Resends()
        self.routes = Routes(nodes, prefer_leader)
        # How long cancelled requests have waited in all, since the node's latest answer.
        self._waited_in_vain_s = dict.fromkeys(nodes, 0.0)

    async def seek_leader(self, transport: Transport, topic: str, deadline: float) -> None:
        """Moves the topic only to an address that answers a ping. Unlike a publish, a ping is safe to abandon."""
        now = time.monotonic()
        limit_s = min(PROBE_MAX_S, (deadline - now) * PROBE_SHARE_MAX)
        node = self.routes.begin_probe(topic) if limit_s > 0 else None
        if not node:
            return
        is_healthy = False
        try:
            response = await ping(transport, node, self.name.headers() | SEEKS_LEADER, now + limit_s)
            is_healthy = response.status == 200
            if not is_healthy and of_response(PING, response).kind is Kind.OTHER_CLUSTER:
                self.name.note_stranger(node)
        finally:
            self.routes.end_probe(topic, node, is_healthy=is_healthy)

    def note_response(self, node: Node, sent_name: str | None, response: Response, may_name: bool) -> None:
        self.name.note_response(node, sent_name, response, may_name)
        self._waited_in_vain_s[node] = 0

    def note_failure(self, send: Send, failure: Failure) -> None:
        if failure.kind is Kind.OTHER_CLUSTER:
            self.name.note_stranger(send.node)
        if failure.kind not in (Kind.REFUSED, Kind.LATER):
            self._blame(send)
        if failure.kind not in (Kind.REFUSED, Kind.DENIED):
            self.routes.leave(send.node)

    def note_cancellation(self, send: Send, waited_s: float) -> None:
        """Leaves a hanging node whose callers all give up before it counts as silent, as those of a web server may."""
        self._waited_in_vain_s[send.node] += waited_s
        if self._waited_in_vain_s[send.node] >= SILENCE_MAX_S:
            self._blame(send)
            self.routes.leave(send.node)

    def _blame(self, send: Send) -> None:
        if send.address:
            send.node.addresses.note_failure(send.address)
        self.routes.skip(send.node)
