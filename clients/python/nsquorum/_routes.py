"""Which address a topic's requests go to first."""

import math
import time
from dataclasses import dataclass, field

from ._http import Response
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
    """The search rests after a round in vain, and while a request probes for it."""


class Routes:
    """With `prefer_leader`, moves each topic from address to address, until one answers without X-NSQ-Not-Leader.

    It has no lock, because a signal handler may publish between any two steps. A race costs at most a detour.
    """

    def __init__(self, nodes: list[Node], prefer_leader: bool) -> None:
        # For each topic that has no search.
        self.preferred = nodes[0]
        self._nodes = nodes
        self._prefers_leader = prefer_leader
        self._searches: dict[str, Search] = {}
        self._skipped_until: dict[Node, float] = {}

    def first_for(self, topic: str) -> Node:
        search = self._searches.get(topic)
        return search.node if search else self.preferred

    def note_answer(self, topic: str, node: Node, response: Response, is_retry: bool) -> None:
        if is_retry:
            self.preferred = node
        if not self._prefers_leader:
            return
        if topic not in self._searches and len(self._searches) >= TOPICS_MAX:
            self._searches.clear()
        search = self._searches.setdefault(topic, Search(node))
        if is_retry:
            search.node = node
        # A concurrent request has already moved the topic on.
        if search.node is not node:
            return
        if response.headers.get("x-nsq-not-leader") != "true":
            search.not_leaders.clear()
        else:
            search.not_leaders.add(node)

    def begin_probe(self, topic: str) -> Node | None:
        """The address to try next, if the topic should move. Concurrent requests stay where they are served."""
        search = self._searches.get(topic)
        if not search or time.monotonic() < search.paused_until or search.node not in search.not_leaders:
            return None
        search.paused_until = time.monotonic() + SEARCH_PAUSE_S
        untried = [node for node in self._usable_after(search.node) if node not in search.not_leaders]
        if not untried:
            search.not_leaders.clear()
            return None
        return untried[0]

    def end_probe(self, topic: str, node: Node, *, is_healthy: bool) -> None:
        """A failed probe moves no topic away from the address, which may only be slow."""
        if not is_healthy:
            self._skipped_until[node] = time.monotonic() + SKIP_S
        if search := self._searches.get(topic):
            search.paused_until = -math.inf
            if is_healthy:
                search.node = node

    def skip(self, node: Node) -> None:
        """All topics leave the address, so that they do not each wait for a hanging node."""
        self._skipped_until[node] = time.monotonic() + SKIP_S
        successor = (self._usable_after(node) or self.after(node))[0]
        for search in self._searches.copy().values():
            if search.node is node:
                search.node = successor

    def leave(self, node: Node) -> None:
        if self.preferred is node:
            self.preferred = self.after(node)[0]

    def after(self, node: Node) -> list[Node]:
        """All addresses in turn, with this one last."""
        following = self._nodes.index(node) + 1
        return self._nodes[following:] + self._nodes[:following]

    def _usable_after(self, node: Node) -> list[Node]:
        now = time.monotonic()
        return [other for other in self.after(node) if now >= self._skipped_until.get(other, now)]
