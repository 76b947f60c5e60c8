package nsquorum;

import com.google.gson.JsonObject;
import java.util.Locale;
import java.util.OptionalLong;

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

    /** The delay that the handler has asked for. */
    OptionalLong delayMs() {
        if (cause instanceof Retry retry) {
            return OptionalLong.of(retry.delayMs);
        }
        return cause instanceof Later later ? OptionalLong.of(later.delayMs) : OptionalLong.empty();
    }

    /** A handler that throws {@link Retry}, {@link Later} or {@link Bury} works as it should. */
    private boolean isUnplannedFailure() {
        return cause != null && !(cause instanceof Retry || cause instanceof Later || cause instanceof Bury);
    }

    JsonObject item(boolean hasTypedReason) {
        var item = new JsonObject();
        item.addProperty("receipt", job.lease().receipt());
        item.addProperty("action", action.toString());
        delayMs().ifPresent(delayMs -> item.addProperty("delay", delayMs + "ms"));
        if (cause != null) {
            boolean isTyped = hasTypedReason && isUnplannedFailure();
            item.addProperty("reason", isTyped ? Reasons.typed(cause) : Reasons.plain(cause));
        }
        return item;
    }
}
