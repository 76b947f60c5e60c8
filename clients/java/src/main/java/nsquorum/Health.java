package nsquorum;

import java.util.Optional;

/**
 * How a worker is doing, for a health probe.
 *
 * @param lastError why the worker has ended, or else its latest failed request, which may be long past
 */
public record Health(State state, Optional<Throwable> lastError) {
    /** A restart can help a worker that is {@code STUCK} or {@code STOPPED}. */
    public enum State {
        /** No node has answered yet. */
        STARTING,
        /** The nodes answer. The channel may be empty, and handlers may fail. */
        WORKING,
        /** Requests have failed at every node. The worker keeps trying. */
        UNREACHABLE,
        /** Most nodes reject the token or the certificate. */
        DENIED,
        /** All handlers run, and each has lost its lease, or has run for 15 minutes without a timeout. */
        STUCK,
        /** The worker has ended, or an error is ending it. */
        STOPPED
    }
}
