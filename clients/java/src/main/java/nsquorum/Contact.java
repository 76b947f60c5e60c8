package nsquorum;

import java.util.Collections;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;

/** What a worker learns from the attempts of its requests: its health, and the polls that got no answer. */
final class Contact implements Caller {
    final UnansweredPolls unanswered = new UnansweredPolls();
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

    @Override
    public Request prepare(Request request) {
        return unanswered.label(request);
    }

    @Override
    public synchronized void answered(Request sent) {
        unanswered.noteAnswered(sent);
        failures.clear();
        hasBeenServed = true;
        state = Health.State.WORKING;
    }

    @Override
    public synchronized void failed(Request sent, Node node, Failure failure) {
        if (failure.mayHaveStored) {
            unanswered.noteUnanswered(sent);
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

    /** A denial before the first answer is probably a mistake in the settings, which should end the worker. */
    @Override
    public boolean outlasts(Refused denial) {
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
