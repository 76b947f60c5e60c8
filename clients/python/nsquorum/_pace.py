"""How many messages a worker fetches ahead: those that it will begin within two round trips."""

# As for NSQ's consumers. A crash costs each of these messages an attempt.
AHEAD_MAX = 200
ROUND_TRIPS_AHEAD = 2
# A slow node must not make slow handlers look quick.
ROUND_TRIP_MAX_S = 0.05
# A coarse clock measures 0.
HANDLER_MIN_S = 1e-6
# How long the next poll waits for quick handlers, so that their finishes need no request of their own.
GATHER_MAX_S = 0.005


class Pace:
    def __init__(self) -> None:
        # What the latest answer to a poll has said.
        self.is_allowed = False
        # Each is 0 until it is known.
        self._round_trip_s = 0.0
        self._handler_s = 0.0

    def ahead(self, concurrency: int) -> int:
        if concurrency == 1 or not self.is_allowed or not self._handler_s:
            return 0
        return min(AHEAD_MAX, int(concurrency * ROUND_TRIPS_AHEAD * self._round_trip_s / self._handler_s))

    def gather_s(self) -> float:
        return GATHER_MAX_S if self._handler_s < GATHER_MAX_S else 0

    def note_round_trip(self, took_s: float) -> None:
        self._round_trip_s = min(took_s, ROUND_TRIP_MAX_S)

    def note_handler(self, took_s: float) -> None:
        """Rises at once and falls slowly, because fetching too much keeps messages from idle workers."""
        self._handler_s = max(took_s, self._handler_s * 7 / 8 + took_s / 8, HANDLER_MIN_S)

    def note_stall(self, concurrency: int) -> None:
        """Makes `ahead` 0 for any round trip, because handlers that hang report no time."""
        self._handler_s = max(self._handler_s, (concurrency * ROUND_TRIPS_AHEAD + 1) * ROUND_TRIP_MAX_S)
