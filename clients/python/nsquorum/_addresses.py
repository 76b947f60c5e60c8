"""Which address of a node's name a new connection tries first."""

import math
import time


class Addresses:
    def __init__(self) -> None:
        self._failed_at: dict[str, float] = {}

    def note_failure(self, address: str) -> None:
        self._failed_at[address] = time.monotonic()

    def failed_at(self, address: str) -> float:
        return self._failed_at.get(address, -math.inf)

    def in_order(self, resolved: list[str]) -> list[str]:
        """The address that has failed most recently comes last. Forgets addresses that the name has lost."""
        for address in list(self._failed_at):
            if address not in resolved:
                self._failed_at.pop(address, None)
        return sorted(resolved, key=self.failed_at)
