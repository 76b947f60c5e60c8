package nsquorum;

import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.BooleanSupplier;
import java.util.function.Function;

/** All attempts for one outcome: which node gets a request, when it is repeated, and how it ends. */
final class Call {
    private static final long PAUSE_FIRST_MS = 50;
    private static final long PAUSE_MAX_MS = 2000;
    // Retry-After speaks only for the address that sent it.
    private static final long RETRY_AFTER_ELSEWHERE_MAX_MS = 2000;
    // How often a waiting call looks at the budget, and whether it is cancelled.
    private static final long TICK_MS = 100;
    private static final int FAILURES_PER_WARNING = 5;

    private final Cluster cluster;
    private final Budget budget;
    private final Caller caller;
    private final long deadline;
    private final BooleanSupplier isCancelled;
    private final Set<Node> denying = new HashSet<>();
    private final Map<Node, Long> notBefore = new HashMap<>();
    private Node lastTried;
    private Moment lastTriedAt;
    private long roundTripNs;
    // When the first attempt began whose outcome is unknown, or null. A resend inherits it.
    private Moment unknownSince;
    private boolean hasUnknownAttempt;

    Call(Cluster cluster, Budget budget, Caller caller, long deadline, BooleanSupplier isCancelled) {
        this.cluster = cluster;
        this.budget = budget;
        this.caller = caller;
        this.deadline = deadline;
        this.isCancelled = isCancelled;
        this.lastTried = cluster.preferred().get();
    }

    static Call within(long timeoutMs, Cluster cluster, Budget budget, Caller caller) {
        return new Call(cluster, budget, caller, Time.now() + timeoutMs, Thread.currentThread()::isInterrupted);
    }

    boolean mayBeStored() {
        return unknownSince != null;
    }

    boolean hasUnknownAttempt() {
        return hasUnknownAttempt;
    }

    Moment unknownSince() {
        return unknownSince;
    }

    void inherit(Moment unknownSince) {
        this.unknownSince = unknownSince;
    }

    Node lastTried() {
        return lastTried;
    }

    Moment lastTriedAt() {
        return lastTriedAt;
    }

    /** Of the latest attempt that has got an answer. */
    long roundTripNs() {
        return roundTripNs;
    }

    /** {@code read} gets a node's 200, and throws if that has the wrong form. */
    <T> T ask(Request request, Function<Response, T> read) {
        return ask(request, read, Long.MAX_VALUE);
    }

    <T> T askOnce(Request request, Function<Response, T> read) {
        return ask(request, read, 1);
    }

    private <T> T ask(Request request, Function<Response, T> read, long attemptsMax) {
        checkMaySend();
        cluster.seekLeader(request, deadline);
        // An interrupt or a stop may have come during a probe.
        checkMaySend();
        Node node = cluster.firstFor(request);
        // Only the first round, so that a forwarding node remains the fallback when the cluster is down.
        int seekingLeft = node.equals(cluster.preferred().get()) ? 0 : cluster.nodes().size();
        long pauseMs = PAUSE_FIRST_MS;
        // A node's last answer, or else the last failure.
        Failure cause = null;
        String causeDetail = null;
        long failures = 0;
        while (true) {
            String token = cluster.token().value();
            boolean isSeeking = seekingLeft > 0;
            Request sent = prepare(request);
            if (isSeeking) {
                seekingLeft--;
                sent = sent.seekingLeader();
            }
            try {
                T result = attempt(node, sent, token, read, failures > 0);
                if (failures > 0) {
                    cluster.preferred().set(node);
                }
                budget.add();
                return result;
            } catch (Failure failure) {
                if (isSeeking && failure.isOfForwardingNode()) {
                    cluster.skip(node);
                    node = cluster.after(node);
                    continue;
                }
                failures++;
                String detail = failure.detail(node, request);
                switch (failure.kind) {
                    case REFUSED -> throw new Refused(failure.code, detail);
                    case DENIED -> noteDenial(node, token, new Refused(failure.code, detail));
                    case NOT_STORED, UNKNOWN -> cluster.preferred().compareAndSet(node, cluster.after(node));
                }
                if (failure.kind == Failure.Kind.UNKNOWN) {
                    hasUnknownAttempt = true;
                    unknownSince = mayBeStored() ? unknownSince : lastTriedAt;
                }
                if (cause == null || failure.isAnswerOfNode() || !cause.isAnswerOfNode()) {
                    cause = failure;
                    causeDetail = detail;
                }
                if (failures % FAILURES_PER_WARNING == 0) {
                    Log.warning("%s has failed %d times: %s: %s", request.path(), failures, failure.code, detail);
                }
                long now = Time.now();
                notBefore.put(node, now + failure.retryAfterMs);
                long soonest = now + Math.min(failure.retryAfterMs, RETRY_AFTER_ELSEWHERE_MAX_MS);
                node = nextNode(node, soonest);
                long due = readyAt(node, soonest) + ThreadLocalRandom.current().nextLong(pauseMs / 2, pauseMs);
                if (failures == attemptsMax || !awaitRetry(due)) {
                    throw new Unavailable(cause.code, causeDetail, mayBeStored());
                }
                pauseMs = Math.min(2 * pauseMs, PAUSE_MAX_MS);
            }
        }
    }

    private void checkMaySend() {
        if (Time.now() >= deadline || isCancelled.getAsBoolean()) {
            throw new Unavailable("NO_ANSWER", "timed out or interrupted before the request was sent", mayBeStored());
        }
    }

    private Request prepare(Request request) {
        return caller.prepare(mayBeStored() ? request.asRepeat(unknownSince.ageMs()) : request);
    }

    private <T> T attempt(Node node, Request request, String token, Function<Response, T> read, boolean isRetry)
            throws Failure {
        lastTried = node;
        lastTriedAt = Moment.now();
        Response response = null;
        try {
            long sentAtNs = System.nanoTime();
            response = cluster.transport().send(node, request, token, deadline);
            roundTripNs = System.nanoTime() - sentAtNs;
            T result = interpret(request, response, read);
            cluster.noteAnswer(request, node, response, isRetry);
            caller.answered(request);
            return result;
        } catch (Failure failure) {
            if (response != null && failure.blamesAddress()) {
                cluster.transport().leave(node, response.address());
            }
            cluster.noteFailure(node, failure);
            caller.failed(request, node, failure);
            throw failure;
        }
    }

    private static <T> T interpret(Request request, Response response, Function<Response, T> read) throws Failure {
        if (response.status() != 200 || !response.isFromNode()) {
            throw Failure.ofResponse(request, response);
        }
        try {
            return read.apply(response);
        } catch (RuntimeException malformed) {
            throw Failure.ofUnexpected(response);
        }
    }

    private void noteDenial(Node node, String deniedToken, Refused denial) {
        if (cluster.token().renew(deniedToken)) {
            denying.clear();
            return;
        }
        denying.add(node);
        if (denying.size() > cluster.nodes().size() / 2 && !caller.outlasts(denial)) {
            throw denial;
        }
    }

    /** The next node in turn, unless its Retry-After ends later than another node's. */
    private Node nextNode(Node failed, long soonest) {
        Node best = cluster.after(failed);
        Node candidate = best;
        while (!candidate.equals(failed)) {
            candidate = cluster.after(candidate);
            if (readyAt(candidate, soonest) < readyAt(best, soonest)) {
                best = candidate;
            }
        }
        return best;
    }

    private long readyAt(Node node, long soonest) {
        return Math.max(soonest, notBefore.getOrDefault(node, soonest));
    }

    private boolean awaitRetry(long due) {
        while (true) {
            long now = Time.now();
            // An attempt in the last moment could only make the outcome unknown.
            if (Math.max(now, due) + TICK_MS >= deadline || isCancelled.getAsBoolean()) {
                return false;
            }
            if (now >= due && budget.take()) {
                return true;
            }
            Time.pause(now < due ? Math.min(due - now, TICK_MS) : TICK_MS);
        }
    }
}
