package nsquorum;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.security.SecureRandom;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.OptionalInt;
import java.util.TreeMap;
import java.util.function.Supplier;

/** The rules of a publish. */
final class Publisher {
    // The server's limits. A trace context that would exceed one is left out.
    private static final int HEADERS_MAX = 16;
    private static final int HEADER_BYTES_MAX = 2048;
    private static final int BATCH_HEADER_BYTES_MAX = 4 << 20;
    private static final SecureRandom RANDOM = new SecureRandom();

    private final Resends resends = new Resends();
    private final Tracing tracing;

    Publisher(Tracing tracing) {
        this.tracing = tracing;
    }

    Published publish(Call call, String topic, Outgoing message) {
        Receipt receipt = store(call, topic, List.of(message), OptionalInt.empty());
        return new Published(receipt.id(), receipt.duplicates().orElse(0) == 1);
    }

    PublishedBatch publishBatch(Call call, String topic, List<Outgoing> messages) {
        if (messages.isEmpty()) {
            return new PublishedBatch(OptionalInt.of(0));
        }
        return new PublishedBatch(store(call, topic, messages, OptionalInt.of(messages.size())).duplicates());
    }

    private Receipt store(Call call, String topic, List<Outgoing> messages, OptionalInt batchSize) {
        // A resend has another trace context, so it is recognised without one.
        Supplier<byte[]> content = () -> encodeCall(new byte[Request.CALL_ID_BYTES], messages, Map.of());
        var earlier = resends.take(topic, content);
        earlier.map(Resends.UnknownCall::since).ifPresent(call::inherit);
        byte[] id = earlier.map(Resends.UnknownCall::id).orElseGet(Publisher::newId);
        Tracing.Active span = tracing.sending(topic, batchSize);
        try {
            var request = Request.post("/publish", Map.of("topic", topic), encodeCall(id, messages, span.headers()));
            return call.ask(request, Receipt::read);
        } catch (Refused | Unavailable error) {
            span.fail(error, error.code());
            boolean isForgotten = error.code().equals("CALL_FORGOTTEN");
            if (call.mayBeStored() && !isForgotten) {
                resends.keep(topic, content.get(), id, call.unknownSince());
            }
            if (error instanceof Refused && (call.hasUnknownAttempt() || isForgotten)) {
                String detail = error.detail() + ", but an earlier attempt may have stored the message";
                throw new Unavailable(error.code(), detail, true);
            }
            throw error;
        } finally {
            span.server(call.lastTried());
            span.end();
        }
    }

    private static byte[] newId() {
        byte[] id = new byte[Request.CALL_ID_BYTES];
        RANDOM.nextBytes(id);
        return id;
    }

    /** Gives the call the age 0. */
    private static byte[] encodeCall(byte[] id, List<Outgoing> messages, Map<String, String> context) {
        List<byte[]> texts = new ArrayList<>();
        long bytes = Request.CALL_ID_BYTES + 2 * Integer.BYTES;
        for (Outgoing message : messages) {
            Map<String, String> query = new TreeMap<>(message.options().keys);
            withContext(message.options().headers, context, messages.size())
                    .forEach((name, value) -> query.put("header." + name, value));
            byte[] text = Request.encode(query).getBytes(StandardCharsets.UTF_8);
            texts.add(text);
            bytes += 3L * Integer.BYTES + text.length + message.body().length;
        }
        ByteBuffer call = ByteBuffer.allocate(Math.toIntExact(bytes)).put(id).putInt(0).putInt(messages.size());
        var nextText = texts.iterator();
        for (Outgoing message : messages) {
            byte[] text = nextText.next();
            call.putInt((int) message.options().delayMs).putInt(text.length).put(text);
            call.putInt(message.body().length).put(message.body());
        }
        return call.array();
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
}
