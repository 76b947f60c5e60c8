package nsquorum;

import com.google.gson.JsonObject;

/** A worker's right to one delivery of a message. */
final class Lease {
    private static final int EXTENSIONS_PER_LEASE = 3;

    private final String receipt;
    private final long lengthMs;
    private Moment grantedAt;
    private long grantedMs;
    private Moment askedAt;

    Lease(String receipt, Moment beganAt, long lengthMs) {
        this.receipt = receipt;
        this.lengthMs = lengthMs;
        this.grantedAt = beganAt;
        this.grantedMs = lengthMs;
        this.askedAt = beganAt;
    }

    /** The time between two extensions. */
    static long periodMs(long lengthMs) {
        return lengthMs / EXTENSIONS_PER_LEASE;
    }

    /** An item for {@code /settle}. */
    JsonObject item(String action) {
        var item = new JsonObject();
        item.addProperty("receipt", receipt);
        item.addProperty("action", action);
        return item;
    }

    synchronized boolean isExtensionDue() {
        return grantedMs > 0 && askedAt.ageMs() >= periodMs(lengthMs);
    }

    synchronized boolean lastsWithoutExtension(long durationMs) {
        return grantedMs > 0 && askedAt.ageMs() + durationMs < periodMs(lengthMs);
    }

    /** An extension that gets no answer is due again, even after the lease's end: a new leader may hold the lease. */
    synchronized JsonObject askForExtension() {
        askedAt = Moment.now();
        JsonObject item = item("extend");
        item.addProperty("lease", lengthMs + "ms");
        return item;
    }

    /** A node grants 0 for a lost lease, and less than the length at its limit for leases. */
    synchronized void noteGranted(long grantedMs) {
        this.grantedAt = askedAt;
        this.grantedMs = grantedMs;
    }

    /** True also while no node answers, although a later extension may still succeed. */
    synchronized boolean mayBeLost() {
        return grantedAt.ageMs() >= grantedMs;
    }

    /** A node that has granted less than the length will grant no more. */
    synchronized boolean isLostForGood() {
        return grantedMs < lengthMs && mayBeLost();
    }
}
