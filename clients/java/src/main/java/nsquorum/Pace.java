package nsquorum;

/** How many messages a worker may hold beyond its concurrency: those that it will begin within two round trips. */
final class Pace {
    // A crash costs each of them an attempt.
    private static final int AHEAD_MAX = 200;
    // A slower answer comes from a node in trouble, which is no reason to take more.
    private static final long ROUND_TRIP_MAX_NS = 50_000_000;
    // How long the next poll waits for quick handlers, so that their finishes need no request of their own.
    private static final long GATHER_MAX_NS = 5_000_000;

    private final int concurrency;
    private boolean isAllowed;
    // Both are 0 until they are known.
    private long roundTripNs;
    private long handlerNs;

    Pace(int concurrency) {
        this.concurrency = concurrency;
    }

    synchronized long ahead() {
        if (concurrency == 1 || !isAllowed || handlerNs == 0) {
            return 0;
        }
        return Math.min(AHEAD_MAX, 2 * roundTripNs * concurrency / handlerNs);
    }

    synchronized long gatherNs() {
        return handlerNs < GATHER_MAX_NS ? GATHER_MAX_NS : 0;
    }

    synchronized void noteAllowed(boolean isAllowed) {
        this.isAllowed = isAllowed;
    }

    synchronized void noteRoundTrip(long tookNs) {
        roundTripNs = Math.min(tookNs, ROUND_TRIP_MAX_NS);
    }

    /** The estimate rises at once and falls slowly, because too low a one keeps messages from other workers. */
    synchronized void noteHandler(long tookNs) {
        handlerNs = Math.max(Math.max(1, tookNs), handlerNs * 7 / 8 + tookNs / 8);
    }

    /** Handlers that hang report no time. This one leaves nothing ahead, whatever the next round trip is. */
    synchronized void noteStall() {
        handlerNs = Math.max(handlerNs, 2 * ROUND_TRIP_MAX_NS * concurrency + 1);
    }
}
