package nsquorum;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.OptionalInt;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** The rules of a publish. */
final class Publisher {
    // The server's limits. A trace context that would exceed one is left out.
    private static final int HEADERS_MAX = 16;
    private static final int HEADER_BYTES_MAX = 2048;
    private static final int BATCH_HEADER_BYTES_MAX = 4 << 20;
    private static final int WARNED_TOPICS_MAX = 10_000;

    private final Tracing tracing;
    private final Set<String> warnedTopics = ConcurrentHashMap.newKeySet();

    Publisher(Tracing tracing) {
        this.tracing = tracing;
    }

    Published publish(Call call, String topic, byte[] body, PublishOptions options) throws Refused, Unavailable {
        Map<String, String> query = new HashMap<>(options.query);
        query.put("topic", topic);
        Receipt receipt = store(call, Request.post("/pub", query, body), options.headers, OptionalInt.empty());
        return new Published(receipt.id(), receipt.duplicates().orElse(0) == 1);
    }

    PublishedBatch publishBatch(Call call, String topic, List<byte[]> bodies, PublishOptions options)
            throws Refused, Unavailable {
        // The server would ignore it.
        if (options.query.containsKey("defer")) {
            throw new IllegalArgumentException("a batch takes no delay");
        }
        if (bodies.isEmpty()) {
            return new PublishedBatch(OptionalInt.of(0));
        }
        long bytes = Integer.BYTES + bodies.stream().mapToLong(body -> Integer.BYTES + body.length).sum();
        ByteBuffer batch = ByteBuffer.allocate(Math.toIntExact(bytes)).putInt(bodies.size());
        for (byte[] body : bodies) {
            batch.putInt(body.length).put(body);
        }
        Map<String, String> query = new HashMap<>(options.query);
        query.put("topic", topic);
        query.put("binary", "true");
        var request = Request.post("/mpub", query, batch.array());
        Receipt receipt = store(call, request, options.headers, OptionalInt.of(bodies.size()));
        return new PublishedBatch(receipt.duplicates());
    }

    private Receipt store(Call call, Request request, Map<String, String> headers, OptionalInt batchSize)
            throws Refused, Unavailable {
        String topic = request.query().get("topic");
        Tracing.Active span = tracing.sending(topic, batchSize);
        try {
            Map<String, String> traced = withContext(headers, span.headers(), batchSize.orElse(1));
            Receipt receipt = call.ask(withHeaders(request, traced), Receipt::read);
            if (receipt.headerCount() < headers.size()) {
                String detail = "the message is stored, but its headers may be lost: check the server and proxies";
                throw new Unavailable("HEADERS_NOT_CONFIRMED", detail, true);
            }
            if (call.mayBeStored() && receipt.duplicates().isEmpty()) {
                warnOnce(topic);
            }
            return receipt;
        } catch (Refused | Unavailable error) {
            span.fail(error, error.code());
            if (error instanceof Refused && call.mayBeStored()) {
                String detail = error.detail() + ", but an earlier attempt may have stored the message";
                throw new Unavailable(error.code(), detail, true);
            }
            throw error;
        } finally {
            span.server(call.lastTried());
            span.end();
        }
    }

    private static Request withHeaders(Request request, Map<String, String> headers) {
        Map<String, String> query = new HashMap<>(request.query());
        headers.forEach((name, value) -> query.put("header." + name, value));
        return Request.post(request.path(), query, request.body());
    }

    private static Map<String, String> withContext(
            Map<String, String> headers, Map<String, String> context, int messageCount) {
        if (context.isEmpty() || headers.keySet().stream().anyMatch(Publisher::isOfTracing)) {
            return headers;
        }
        Map<String, String> both = new HashMap<>(headers);
        both.putAll(context);
        long textBytes = 0;
        for (var header : both.entrySet()) {
            textBytes += (header.getKey() + header.getValue()).getBytes(StandardCharsets.UTF_8).length;
        }
        if (both.size() > HEADERS_MAX || textBytes > HEADER_BYTES_MAX) {
            return headers;
        }
        // A checksum, and two lengths for each header.
        long storedBytes = textBytes + 4 + 4L * both.size();
        return storedBytes * messageCount > BATCH_HEADER_BYTES_MAX ? headers : both;
    }

    private static boolean isOfTracing(String name) {
        return name.equalsIgnoreCase("traceparent") || name.equalsIgnoreCase("tracestate");
    }

    private void warnOnce(String topic) {
        if (warnedTopics.size() < WARNED_TOPICS_MAX && warnedTopics.add(topic)) {
            Log.warning("a retried publish to %s may be stored twice, unless the topic has a dedup_key", topic);
        }
    }
}
