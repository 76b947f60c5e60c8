package nsquorum;

import com.google.gson.JsonObject;
import java.util.Map;

/** Whether the cluster stores headers. A client asks before it publishes, because a node of 0.4.0 would drop them. */
final class HeaderSupport {
    private enum Finding {
        CONFIRMED,
        /** The status is a forwarding node's, or this client may not read it. */
        UNCONFIRMED,
        MISSING,
        UNANSWERED
    }

    private static final int HEADERS_LEVEL = 15;
    // Only a confirmation is kept for good, because a cluster's level never falls.
    private static final long CACHE_MS = 10_000;
    private static final Request STATUS = new Request("GET", "/cluster/status", Map.of(), Map.of(), new byte[0], 0);

    private volatile Finding finding = Finding.UNANSWERED;
    private volatile long knownUntil;

    /** For the application's own headers. If the level is unconfirmed, only the answer to the publish can tell. */
    void require(Call call) throws Refused, Unavailable {
        if (Time.now() >= knownUntil || finding == Finding.UNANSWERED) {
            try {
                note(call.ask(STATUS, HeaderSupport::read));
            } catch (Refused refusal) {
                note(Finding.UNCONFIRMED);
            }
        }
        if (finding == Finding.MISSING) {
            String detail = "headers need feature level " + HEADERS_LEVEL + ": upgrade all nodes";
            throw new Refused("UPGRADE_NOT_FINISHED", detail);
        }
    }

    /**
     * For the trace context, which must never keep a message from arriving. A forwarding node accepts headers that its
     * cluster may refuse, and then forwards no later message.
     */
    boolean isConfirmed(Call call) {
        if (Time.now() >= knownUntil) {
            try {
                note(call.withHalfTheTime().askEachNodeOnce(STATUS, HeaderSupport::read));
            } catch (Refused refusal) {
                note(Finding.UNCONFIRMED);
            } catch (Unavailable error) {
                note(Finding.UNANSWERED);
            }
        }
        return finding == Finding.CONFIRMED;
    }

    void forget() {
        knownUntil = 0;
    }

    private static Finding read(Response response) {
        JsonObject status = response.json();
        if (status.get("feature_level").getAsInt() < HEADERS_LEVEL) {
            return Finding.MISSING;
        }
        boolean isForwarding = status.has("forward_to") && !status.getAsJsonArray("forward_to").isEmpty();
        return isForwarding ? Finding.UNCONFIRMED : Finding.CONFIRMED;
    }

    private synchronized void note(Finding found) {
        finding = found;
        knownUntil = found == Finding.CONFIRMED ? Time.NEVER : Time.now() + CACHE_MS;
    }
}
