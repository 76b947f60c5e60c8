package nsquorum;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.security.SecureRandom;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalInt;

/** The rules of a publish. */
record Publisher(Tracing tracing, Resends resends) {
    /** {@code id} is that of the first message. */
    record Confirmation(Optional<String> id, OptionalInt duplicates) {}

    private static final SecureRandom RANDOM = new SecureRandom();

    Confirmation store(Call call, String topic, List<Outgoing> messages, boolean isBatch) {
        byte[] body = encodeCall(messages);
        var earlier = resends.take(topic, body);
        call.unknownSince = earlier.map(Resends.UnknownCall::since).orElse(null);
        byte[] id = earlier.map(Resends.UnknownCall::id).orElseGet(Publisher::newId);
        ByteBuffer.wrap(body).put(id);
        Tracing.Active span = tracing.sending(topic, isBatch ? OptionalInt.of(messages.size()) : OptionalInt.empty());
        try {
            var request = new Request("/publish", Map.of("topic", topic), span.headers(), body, 0);
            return call.ask(request, answer -> readConfirmation(Json.parse(answer.text())));
        } catch (QueueException error) {
            span.fail(error, error.code());
            if (call.unknownSince != null) {
                resends.keep(topic, body, id, call.unknownSince);
            }
            if (error instanceof Refused && call.hasUnknownAttempt) {
                String detail = error.detail() + ", but an earlier attempt may have stored the message";
                throw new Unavailable(error.code(), detail, true);
            }
            throw error;
        } finally {
            span.server(call.lastTried);
            span.end();
        }
    }

    private static byte[] newId() {
        byte[] id = new byte[Request.CALL_ID_BYTES];
        RANDOM.nextBytes(id);
        return id;
    }

    /** Leaves room for the id, and gives the call the age 0. */
    private static byte[] encodeCall(List<Outgoing> messages) {
        List<byte[]> texts = new ArrayList<>();
        long bytes = Request.CALL_ID_BYTES + 2 * Integer.BYTES;
        for (Outgoing message : messages) {
            byte[] text = Request.encode(message.options().parameters).getBytes(StandardCharsets.UTF_8);
            texts.add(text);
            bytes += 3L * Integer.BYTES + text.length + message.body().length;
        }
        ByteBuffer call = ByteBuffer.allocate(Math.toIntExact(bytes));
        call.position(Request.CALL_ID_BYTES).putInt(0).putInt(messages.size());
        var nextText = texts.iterator();
        for (Outgoing message : messages) {
            byte[] text = nextText.next();
            call.putInt((int) message.options().delayMs).putInt(text.length).put(text);
            call.putInt(message.body().length).put(message.body());
        }
        return call.array();
    }

    private static Confirmation readConfirmation(Json answer) {
        // The only field that every confirmation has.
        if (!answer.isTrue("once")) {
            throw new IllegalArgumentException("the body is no confirmation");
        }
        boolean hasCount = answer.object().has("duplicates");
        OptionalInt duplicates = hasCount ? OptionalInt.of(answer.count("duplicates")) : OptionalInt.empty();
        return new Confirmation(answer.optionalText("id"), duplicates);
    }
}
