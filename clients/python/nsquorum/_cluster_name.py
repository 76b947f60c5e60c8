"""Keeps a client with the cluster that first served it. The nodes decide which cluster may succeed that one."""

import logging
from collections.abc import Mapping

from ._http import Response
from ._settings import Node

log = logging.getLogger("nsquorum")

NAME_HEADER = "X-NSQ-Cluster"


class ClusterName:
    """It has no lock, because a signal handler may publish between any two steps."""

    def __init__(self) -> None:
        self.text: str | None = None
        # The addresses at which an answer has had this name.
        self._homes: set[Node] = set()
        self._logged_strangers: set[Node] = set()

    def headers(self) -> dict[str, str]:
        return {NAME_HEADER: self.text} if self.text else {}

    def note_response(self, node: Node, sent: str | None, response: Response, may_name: bool) -> None:
        answered = response.headers.get(NAME_HEADER.lower())
        # The late answer to a request with an earlier name changes nothing.
        if may_name and answered and answered != sent and self.text == sent:
            self.text = answered
            self._homes = {node}
            if sent:
                log.warning("the client follows another cluster at %s: %s, not %s", node.authority, answered, sent)
        if answered and answered == self.text:
            self._homes.add(node)

    def is_late_stranger(self, sent: str | None, response: Response) -> bool:
        """Whether another cluster has answered a request that left before the client had this name."""
        answered = response.headers.get(NAME_HEADER.lower())
        return bool(not sent and self.text and answered and answered != self.text)

    def note_stranger(self, node: Node) -> None:
        if node not in self._logged_strangers:
            self._logged_strangers.add(node)
            log.warning("%s belongs to another cluster, so the client skips it", node.authority)

    def is_gone_from(self, node: Node, rejected: Mapping[Node, str | None]) -> bool:
        """Whether the node is a home, and each home has rejected this name, as when a cluster is made anew."""
        homes = self._homes.copy()
        return node in homes and all(rejected.get(home) == self.text for home in homes)
