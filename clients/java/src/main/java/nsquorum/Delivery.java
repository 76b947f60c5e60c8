package nsquorum;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import java.time.Instant;
import java.util.Base64;
import java.util.Collections;
import java.util.Comparator;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import java.util.zip.CRC32C;

/**
 * A message from {@code /receive}. The checksum stands for the body in comparisons, because a handler can change the
 * array. The lease and {@code lastAttempt} are replaced if the message comes again before its handler ends.
 */
record Delivery(
        byte[] body,
        long bodyChecksum,
        String id,
        Instant timestamp,
        int attempts,
        AtomicBoolean lastAttempt,
        Map<String, String> headers,
        Optional<String> dedupKey,
        Optional<String> orderKey,
        Node node,
        AtomicReference<Lease> lease,
        AtomicBoolean lossSeen)
        implements Message {

    static Delivery read(JsonObject item, Node node, Moment leasedAt, long leaseMs) {
        byte[] body = Base64.getDecoder().decode(item.get("body").getAsString());
        var checksum = new CRC32C();
        checksum.update(body);
        Map<String, String> headers = new TreeMap<>(Comparator.nullsFirst(String.CASE_INSENSITIVE_ORDER));
        if (item.has("headers")) {
            for (var header : item.getAsJsonObject("headers").entrySet()) {
                headers.put(header.getKey(), header.getValue().getAsString());
            }
        }
        return new Delivery(
                body,
                checksum.getValue(),
                item.get("id").getAsString(),
                Instant.parse(item.get("timestamp").getAsString()),
                item.get("attempts").getAsInt(),
                new AtomicBoolean(item.has("last_attempt") && item.get("last_attempt").getAsBoolean()),
                Collections.unmodifiableMap(headers),
                Optional.ofNullable(item.get("dedup_key")).map(JsonElement::getAsString),
                Optional.ofNullable(item.get("order_key")).map(JsonElement::getAsString),
                node,
                new AtomicReference<>(new Lease(item.get("receipt").getAsString(), leasedAt, leaseMs)),
                new AtomicBoolean());
    }

    /** The id alone is not enough, because another cluster at the same address reuses it. */
    boolean isSameMessage(Delivery other) {
        return id.equals(other.id) && timestamp.equals(other.timestamp) && bodyChecksum == other.bodyChecksum;
    }

    @Override
    public boolean isLastAttempt() {
        return lastAttempt.get();
    }

    @Override
    public boolean isLeaseLost() {
        boolean isLost = lease.get().mayBeLost();
        if (isLost) {
            lossSeen.set(true);
        }
        return isLost;
    }

    /** Keeps the contents out of logs. */
    @Override
    public String toString() {
        return "message " + id + ", attempt " + attempts;
    }
}
