package nsquorum;

import java.time.Duration;
import java.util.Map;
import java.util.Objects;
import java.util.TreeMap;

/** What a publish takes beside its body. Each method changes this object, so do not call them while it is in use. */
public final class PublishOptions {
    // The keys and headers, as a node takes them. Sorted, so that a resend has the same bytes.
    final Map<String, String> parameters = new TreeMap<>();
    long delayMs;
    Duration timeout;

    /** Begins without keys, delay and headers. */
    public PublishOptions() {}

    /** For a topic with {@code dedup_key=given}. {@link Client#publishBatch} takes none. */
    public PublishOptions dedupKey(String key) {
        parameters.put("dedup_key", Objects.requireNonNull(key, "dedupKey"));
        return this;
    }

    /** For a topic with {@code order_key=given}. */
    public PublishOptions orderKey(String key) {
        parameters.put("order_key", Objects.requireNonNull(key, "orderKey"));
        return this;
    }

    /** Defers the delivery. {@link Client#publishBatch} takes no delay. */
    public PublishOptions delay(Duration delay) {
        delayMs = Time.milliseconds("delay", delay);
        return this;
    }

    /** Adds a header. Each name can be given once. */
    public PublishOptions header(String name, String value) {
        String parameter = "header." + Objects.requireNonNull(name, "name");
        if (parameters.putIfAbsent(parameter, Objects.requireNonNull(value, name)) != null) {
            throw new IllegalArgumentException("the header " + name + " is given twice");
        }
        return this;
    }

    /** Adds each of these headers. */
    public PublishOptions headers(Map<String, String> headers) {
        headers.forEach(this::header);
        return this;
    }

    /** Replaces the client's timeout for this publish. It has no effect in an {@link Outgoing}. */
    public PublishOptions timeout(Duration timeout) {
        this.timeout = timeout;
        return this;
    }
}
