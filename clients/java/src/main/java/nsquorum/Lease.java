package nsquorum;

/** A worker's right to one delivery of a message. */
final class Lease {
    private static final int EXTENSIONS_PER_LEASE = 3;

    private final String receipt;
    private final long lengthMs;
    private Moment grantedAt;
    private long grantedMs;
    private long extendAt;
    private boolean isEndFinal;

    Lease(String receipt, Moment beganAt, long lengthMs) {
        this.receipt = receipt;
        this.lengthMs = lengthMs;
        this.grantedAt = beganAt;
        this.grantedMs = lengthMs;
        this.extendAt = beganAt.monotonicMs() + periodMs(lengthMs);
    }

    /** The time between two extensions. */
    static long periodMs(long lengthMs) {
        return lengthMs / EXTENSIONS_PER_LEASE;
    }

    String receipt() {
        return receipt;
    }

    synchronized boolean isExtensionDue() {
        return Time.now() >= extendAt;
    }

    /** An extension that gets no answer is due again, even after the lease's end: a new leader may hold the lease. */
    synchronized void noteAsked(long askedAt) {
        extendAt = askedAt + periodMs(lengthMs);
    }

    /** A node grants 0 for a lost lease, and less than the length at its limit for leases. */
    synchronized void noteGranted(Moment askedAt, long grantedMs) {
        this.grantedAt = askedAt;
        this.grantedMs = grantedMs;
        isEndFinal = grantedMs < lengthMs;
        if (grantedMs == 0) {
            extendAt = Time.NEVER;
        }
    }

    /** True also while no node answers, although a later extension may still succeed. */
    synchronized boolean mayBeLost() {
        return grantedAt.ageMs() >= grantedMs;
    }

    synchronized boolean isLost() {
        return isEndFinal && mayBeLost();
    }
}
