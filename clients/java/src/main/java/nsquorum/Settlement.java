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
        RETURN
    }

    JsonObject item(boolean hasTypedReason) {
        JsonObject item = job.lease().item(action.name().toLowerCase(Locale.ROOT));
        if (cause instanceof Retry retry) {
            item.addProperty("delay", retry.delayMs + "ms");
        } else if (cause instanceof Later later) {
            item.addProperty("delay", later.delayMs + "ms");
        }
        if (cause != null) {
            item.addProperty("reason", Reasons.of(cause, hasTypedReason));
        }
        return item;
    }
}
