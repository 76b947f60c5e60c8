package nsquorum;

import com.google.gson.JsonObject;
import java.util.Locale;

/** What becomes of a job. {@code cause} is what its handler threw, or null. */
record Settlement(Job job, Action action, Throwable cause) {
    enum Action {
        FINISH,
        RETRY,
        BURY,
        RETURN;

        @Override
        public String toString() {
            return name().toLowerCase(Locale.ROOT);
        }
    }

    String messageId() {
        return job.delivery().id();
    }

    /** A handler that throws {@link Retry} or {@link Bury} works as it should. */
    boolean isUnplannedFailure() {
        return cause != null && !(cause instanceof Retry) && !(cause instanceof Bury);
    }

    JsonObject item(boolean hasTypedReason) {
        var item = new JsonObject();
        item.addProperty("receipt", job.lease().receipt());
        item.addProperty("action", action.toString());
        if (cause instanceof Retry retry) {
            item.addProperty("delay", retry.delayMs + "ms");
        }
        if (cause != null) {
            boolean isTyped = hasTypedReason && isUnplannedFailure();
            item.addProperty("reason", isTyped ? Reasons.typed(cause) : Reasons.plain(cause));
        }
        return item;
    }
}
