"""Which address of a node's name a new connection tries first."""

import math
import time


class Addresses:
    def __init__(self) -> None:
        self._silent_at: dict[str, float] = {}

    def note_silence(self, address: str) -> None:
        self._silent_at[address] = time.monotonic()

    def silent_at(self, address: str) -> float:
        return self._silent_at.get(address, -math.inf)

    def in_order(self, resolved: list[str]) -> list[str]:
        """The address that was silent most recently comes last. Forgets addresses that the name has lost."""
        for address in list(self._silent_at):
            if address not in resolved:
                self._silent_at.pop(address, None)
        return sorted(resolved, key=self.silent_at)
