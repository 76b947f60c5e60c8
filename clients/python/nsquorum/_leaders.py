"""Which address a topic's requests go to first, for a client with `prefer_leader`."""

import math
import time
from dataclasses import dataclass, field

from ._settings import Node

# A full table is cleared, and each topic searches again.
TOPICS_MAX = 1024
# After a round in vain, because the leader may not be among the addresses.
SEARCH_PAUSE_S = 60
# For an address that has failed, or is a forwarding node. Each request to a hanging node waits for seconds.
SKIP_S = 60


@dataclass
class Search:
    node: Node
    not_leaders: set[Node] = field(default_factory=set)
    """The addresses that have said in this round that another node leads the topic."""
    paused_until: float = -math.inf
    is_probing: bool = False


class Leaders:
    """Moves each topic from address to address, until one answers without X-NSQ-Not-Leader.

    It has no lock, because a signal handler may publish between any two steps. A race costs at most a detour.
    """

    def __init__(self, nodes: list[Node]) -> None:
        self._nodes = nodes
        self._searches: dict[str, Search] = {}
        self._skipped_until: dict[Node, float] = {}

    def node_of(self, topic: str) -> Node | None:
        search = self._searches.get(topic)
        return search.node if search else None

    def note_answer(self, topic: str, node: Node, *, is_led_elsewhere: bool, is_retry: bool) -> None:
        search = self._search_of(topic, node)
        if is_retry:
            search.node = node
        # A concurrent request has already moved the topic on.
        if search.node is not node:
            return
        if not is_led_elsewhere:
            search.not_leaders.clear()
        elif time.monotonic() >= search.paused_until:
            search.not_leaders.add(node)

    def begin_probe(self, topic: str) -> Node | None:
        """The address to try next, if the topic should move. Concurrent requests stay where they are served."""
        search = self._searches.get(topic)
        if not search or search.is_probing or search.node not in search.not_leaders:
            return None
        untried = [node for node in self._usable_after(search.node) if node not in search.not_leaders]
        if not untried:
            search.not_leaders.clear()
            search.paused_until = time.monotonic() + SEARCH_PAUSE_S
            return None
        search.is_probing = True
        return untried[0]

    def end_probe(self, topic: str, node: Node, *, is_healthy: bool) -> None:
        """A failed probe moves no topic away from the address, which may only be slow."""
        if not is_healthy:
            self._skipped_until[node] = time.monotonic() + SKIP_S
        if search := self._searches.get(topic):
            search.is_probing = False
            if is_healthy:
                search.node = node

    def skip(self, node: Node) -> None:
        """All topics leave the address, so that they do not each wait for a hanging node."""
        self._skipped_until[node] = time.monotonic() + SKIP_S
        others = self._usable_after(node) or self._after(node)
        for search in self._searches.copy().values():
            if others and search.node is node:
                search.node = others[0]

    def _search_of(self, topic: str, node: Node) -> Search:
        if search := self._searches.get(topic):
            return search
        if len(self._searches) >= TOPICS_MAX:
            self._searches.clear()
        return self._searches.setdefault(topic, Search(node))

    def _after(self, node: Node) -> list[Node]:
        index = self._nodes.index(node)
        return self._nodes[index + 1 :] + self._nodes[:index]

    def _usable_after(self, node: Node) -> list[Node]:
        now = time.monotonic()
        return [other for other in self._after(node) if now >= self._skipped_until.get(other, now)]
