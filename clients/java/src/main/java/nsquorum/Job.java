package nsquorum;

import java.util.Arrays;
import java.util.concurrent.atomic.AtomicBoolean;

/** A message that has one of a worker's places, from its arrival until it is settled. */
final class Job {
    static final String CANCELLED_BY_CLOSE = "the handler was cancelled when its worker was closed";
    // After this time, a handler without a timeout counts as hung, although its lease may last for hours.
    private static final long HUNG_AFTER_MS = 15 * 60_000;

    final Delivery delivery;
    private final long arrivedAt = Time.now();
    private final AtomicBoolean isLossReported = new AtomicBoolean();
    private Thread thread;
    private long beganAt;
    private long overdueSince = Time.NEVER;
    private boolean hasEnded;
    private boolean isGivenBack;

    Job(Delivery delivery) {
        this.delivery = delivery;
    }

    Lease lease() {
        return delivery.lease().get();
    }

    long ageMs() {
        return Time.now() - arrivedAt;
    }

    /** The handler begins in the current thread. */
    synchronized void begin() {
        thread = Thread.currentThread();
        beganAt = Time.now();
    }

    /** The handler has ended, or will not run. After this, the job interrupts no thread and adopts no lease. */
    synchronized void end() {
        thread = null;
        hasEnded = true;
    }

    Settlement returnUnbegun() {
        end();
        return new Settlement(this, Settlement.Action.RETURN, null);
    }

    /** Takes over the lease of a repeated delivery, and returns whether this job's handler serves for both. */
    synchronized boolean adopt(Delivery repeated) {
        if (hasEnded || isOverdue() || delivery.lossSeen().get()) {
            return false;
        }
        delivery.lease().set(repeated.lease().get());
        delivery.lastAttempt().set(repeated.isLastAttempt());
        return true;
    }

    /** Interrupts a handler that has run for so long, and returns whether this call did. */
    synchronized boolean cancelAfter(long timeoutMs) {
        if (thread == null || isOverdue() || Time.now() - beganAt < timeoutMs) {
            return false;
        }
        overdueSince = Time.now();
        thread.interrupt();
        return true;
    }

    /** Interrupts a running handler whose result will not count, and returns whether this call did. */
    synchronized boolean giveBack() {
        boolean isCancelled = cancelAfter(0);
        isGivenBack |= isCancelled;
        return isCancelled;
    }

    synchronized boolean isGivenBack() {
        return isGivenBack;
    }

    synchronized boolean seemsHung(long timeoutMs) {
        boolean isLong = thread != null && timeoutMs == Time.NEVER && Time.now() - beganAt >= HUNG_AFTER_MS;
        return isLong || runsWithoutLease();
    }

    synchronized boolean isOverdue() {
        return overdueSince != Time.NEVER;
    }

    /** Whether the handler still runs, so long after it was interrupted. */
    synchronized boolean isOverdueFor(long durationMs) {
        return !hasEnded && isOverdue() && Time.now() - overdueSince >= durationMs;
    }

    synchronized boolean isExtensionDue() {
        return !isOverdue() && lease().isExtensionDue();
    }

    /** Whether the handler still runs, although the message may go to another worker. */
    synchronized boolean runsWithoutLease() {
        // No node is asked about the lease of an overdue handler, so only the clock tells.
        return !hasEnded && (isOverdue() ? lease().mayBeLost() : lease().isLostForGood());
    }

    /** Logs only once. A slow logger must not run under the job's lock. */
    void reportLoss(String topic) {
        if (!isLossReported.getAndSet(true)) {
            Log.warning("lost the lease of message %s of %s while its handler ran", delivery.id(), topic);
        }
    }

    /** Whether the handler has called {@code System.exit}. */
    synchronized boolean isExiting() {
        return thread != null && Arrays.stream(thread.getStackTrace()).anyMatch(Job::isExit);
    }

    private static boolean isExit(StackTraceElement frame) {
        return frame.getClassName().equals("java.lang.Runtime") && frame.getMethodName().equals("exit");
    }
}
