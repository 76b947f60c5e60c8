package nsquorum;

import java.time.Duration;
import java.util.Objects;

/** Throw it in a handler to put the message back. That spends no attempt. */
public final class Later extends RuntimeException {
    private static final long serialVersionUID = 1;

    final long delayMs;

    /** The message waits at least for the delay, which is cut to about 49 days. */
    public Later(Duration delay) {
        this(delay, "");
    }

    /** The message waits at least for the delay, and operators see the reason. */
    public Later(Duration delay, String reason) {
        super(Objects.requireNonNullElse(reason, ""));
        Duration cut = delay.compareTo(Time.LONGEST) > 0 ? Time.LONGEST : delay;
        // The time until a deadline is negative once that has passed.
        delayMs = cut.isNegative() ? 0 : Time.milliseconds("delay", cut);
    }

    /** Takes the text of a {@code Retry-After} header: seconds, or an HTTP date. Null or other text counts as 0. */
    public Later(String retryAfter) {
        this(retryAfter, "");
    }

    /** Takes a {@code Retry-After} header as {@link #Later(String)} does, and operators see the reason. */
    public Later(String retryAfter, String reason) {
        this(Duration.ofMillis(Time.retryAfterMs(retryAfter)), reason);
    }
}
