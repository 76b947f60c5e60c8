package nsquorum;

import com.google.gson.JsonObject;
import java.util.Locale;

/** What becomes of a job. {@code cause} is what its handler threw, or null. */
record Settlement(Job job, Action action, Throwable cause) {
    enum Action {
        FINISH,
        RETRY,
        LATER,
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

    /** A handler that throws {@link Retry}, {@link Later} or {@link Bury} works as it should. */
    private boolean isUnplannedFailure() {
        return cause != null && !(cause instanceof Retry || cause instanceof Later || cause instanceof Bury);
    }

    JsonObject item(boolean hasTypedReason) {
        var item = new JsonObject();
        item.addProperty("receipt", job.lease().receipt());
        item.addProperty("action", action.toString());
        if (cause instanceof Retry retry) {
            item.addProperty("delay", retry.delayMs + "ms");
        } else if (cause instanceof Later later) {
            item.addProperty("delay", later.delayMs + "ms");
        }
        if (cause != null) {
            boolean isTyped = hasTypedReason && isUnplannedFailure();
            item.addProperty("reason", isTyped ? Reasons.typed(cause) : Reasons.plain(cause));
        }
        return item;
    }
}
