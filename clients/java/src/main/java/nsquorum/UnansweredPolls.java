package nsquorum;

import java.security.SecureRandom;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HexFormat;
import java.util.List;

/** Names each poll, and reports those whose answers were lost, so that their messages come again at once. */
final class UnansweredPolls {
    private static final String POLL_HEADER = "X-NSQ-Poll";
    private static final String UNANSWERED_HEADER = "X-NSQ-Unanswered";
    // The server's limit.
    private static final int IDS_PER_REQUEST_MAX = 32;
    // The messages of a forgotten poll wait for the end of their leases.
    private static final int IDS_MAX = 4 * IDS_PER_REQUEST_MAX;

    // Other generators begin at the clock, so two processes could name the same polls.
    private final SecureRandom random = new SecureRandom();
    private final Deque<String> ids = new ArrayDeque<>();

    /** Each attempt gets a new id, so that reporting one attempt cannot free the messages of another. */
    synchronized Request label(Request request) {
        Request labelled = request;
        if (request.path().equals("/receive")) {
            labelled = labelled.withHeader(POLL_HEADER, HexFormat.of().toHexDigits(random.nextLong()));
        }
        if (!ids.isEmpty()) {
            List<String> oldest = ids.stream().limit(IDS_PER_REQUEST_MAX).toList();
            labelled = labelled.withHeader(UNANSWERED_HEADER, String.join(",", oldest));
        }
        return labelled;
    }

    synchronized void noteAnswered(Request sent) {
        String reported = sent.headers().get(UNANSWERED_HEADER);
        if (reported != null) {
            ids.removeAll(List.of(reported.split(",")));
        }
    }

    synchronized void noteUnanswered(Request sent) {
        String id = sent.headers().get(POLL_HEADER);
        if (id == null) {
            return;
        }
        if (ids.size() == IDS_MAX) {
            ids.removeFirst();
        }
        ids.addLast(id);
    }

    synchronized boolean isEmpty() {
        return ids.isEmpty();
    }
}
