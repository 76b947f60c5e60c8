package nsquorum;

import java.security.SecureRandom;
import java.util.ArrayDeque;
import java.util.Collections;
import java.util.Deque;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/** What a worker learns from the attempts of its requests: its health, and the polls that got no answer. */
final class Contact {
    private static final String POLL_HEADER = "X-NSQ-Poll";
    private static final String UNANSWERED_HEADER = "X-NSQ-Unanswered";
    // The server's limit for one request.
    private static final int REPORTED_MAX = 32;
    // The messages of a forgotten poll wait for the end of their leases.
    private static final int REMEMBERED_MAX = 4 * REPORTED_MAX;

    // Other generators begin at the clock, so two processes could name the same polls.
    private final SecureRandom random = new SecureRandom();
    // The polls whose answers were lost. Reporting them makes their messages come again at once.
    private final Deque<String> unanswered = new ArrayDeque<>();
    private final WorkerSettings settings;
    private final int nodeCount;
    // Each node's latest failure since any node has answered.
    private final Map<Node, Failure.Kind> failures = new HashMap<>();
    private Health.State state = Health.State.STARTING;
    private Throwable lastError;
    private boolean hasBeenServed;

    Contact(WorkerSettings settings, int nodeCount) {
        this.settings = settings;
        this.nodeCount = nodeCount;
    }

    synchronized Health health() {
        return new Health(state, Optional.ofNullable(lastError));
    }

    synchronized boolean hasUnansweredPolls() {
        return !unanswered.isEmpty();
    }

    /** Each attempt of a poll gets a new id, so that reporting one attempt cannot free the messages of another. */
    synchronized Request label(Request request) {
        Request labelled = request;
        if (request.path().equals("/receive")) {
            labelled = labelled.withHeader(POLL_HEADER, HexFormat.of().toHexDigits(random.nextLong()));
        }
        List<String> oldest = unanswered.stream().limit(REPORTED_MAX).toList();
        return oldest.isEmpty() ? labelled : labelled.withHeader(UNANSWERED_HEADER, String.join(",", oldest));
    }

    synchronized void noteAnswer(Request sent) {
        unanswered.removeAll(List.of(sent.headers().getOrDefault(UNANSWERED_HEADER, "").split(",")));
        failures.clear();
        hasBeenServed = true;
        state = Health.State.WORKING;
    }

    synchronized void noteFailure(Request sent, Node node, Failure failure) {
        if (failure.mayHaveStored && sent.headers().containsKey(POLL_HEADER)) {
            unanswered.addLast(sent.headers().get(POLL_HEADER));
        }
        if (unanswered.size() > REMEMBERED_MAX) {
            unanswered.removeFirst();
        }
        if (failure.kind == Failure.Kind.REFUSED) {
            return;
        }
        failures.put(node, failure.kind);
        if (failure.kind != Failure.Kind.DENIED) {
            // An address of another cluster must not hide why the own cluster fails.
            if (failure.kind != Failure.Kind.STRANGER || failures.values().stream().allMatch(failure.kind::equals)) {
                lastError = new Unavailable(failure.code, failure.detail(node, sent), failure.mayHaveStored);
            }
            boolean isDenied = Collections.frequency(failures.values(), Failure.Kind.DENIED) > nodeCount / 2;
            if (failures.size() == nodeCount && !isDenied) {
                state = Health.State.UNREACHABLE;
            }
        }
    }

    /** Takes a denial by most nodes. Before the first answer it is probably a mistake, and should end the worker. */
    boolean outlasts(Refused denial) {
        boolean keepsTrying;
        boolean wasDenied;
        synchronized (this) {
            keepsTrying = settings.isPatient() && hasBeenServed;
            wasDenied = state == Health.State.DENIED;
            state = Health.State.DENIED;
            lastError = denial;
        }
        // Renewals need the lock, so a slow logger must not run under it.
        if (keepsTrying && !wasDenied) {
            Log.warning("the worker of %s/%s is denied, and keeps trying: %s",
                    settings.topic(), settings.channel(), denial.getMessage());
        }
        return keepsTrying;
    }
}
