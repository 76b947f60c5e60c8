package nsquorum;

/** A worker's right to one delivery of a message. */
final class Lease {
    private static final int EXTENSIONS_PER_LEASE = 3;

    private final String receipt;
    private final long lengthMs;
    private long endsAt;
    private long extendAt;
    private boolean isEndFinal;

    Lease(String receipt, long beganAt, long lengthMs) {
        this.receipt = receipt;
        this.lengthMs = lengthMs;
        this.endsAt = beganAt + lengthMs;
        this.extendAt = beganAt + periodMs(lengthMs);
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
    synchronized void noteGranted(long askedAt, long grantedMs) {
        endsAt = askedAt + grantedMs;
        isEndFinal = grantedMs < lengthMs;
        if (grantedMs == 0) {
            extendAt = Time.NEVER;
        }
    }

    /** True also while no node answers, although a later extension may still succeed. */
    synchronized boolean mayBeLost() {
        return Time.now() >= endsAt;
    }

    synchronized boolean isLost() {
        return isEndFinal && mayBeLost();
    }
}
