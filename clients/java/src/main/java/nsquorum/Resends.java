package nsquorum;

import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.Arrays;
import java.util.Deque;
import java.util.Optional;
import java.util.concurrent.LinkedBlockingDeque;
import java.util.function.Supplier;

/** The ids of calls that may have stored their messages. A program's resend takes the id, and so stores once. */
final class Resends {
    record UnknownCall(String topic, byte[] digest, byte[] id, Moment since) {}

    private static final int CALLS_MAX = 1024;

    private final Deque<UnknownCall> calls = new LinkedBlockingDeque<>(CALLS_MAX);

    void keep(String topic, byte[] content, byte[] id, Moment since) {
        var call = new UnknownCall(topic, digestOf(content), id, since);
        while (!calls.offerLast(call)) {
            calls.pollFirst();
        }
    }

    Optional<UnknownCall> take(String topic, Supplier<byte[]> content) {
        if (calls.isEmpty()) {
            return Optional.empty();
        }
        byte[] digest = digestOf(content.get());
        for (UnknownCall call : calls) {
            if (Arrays.equals(call.digest, digest) && call.topic.equals(topic) && calls.remove(call)) {
                return Optional.of(call);
            }
        }
        return Optional.empty();
    }

    private static byte[] digestOf(byte[] content) {
        try {
            return MessageDigest.getInstance("SHA-256").digest(content);
        } catch (NoSuchAlgorithmException impossible) {
            throw new IllegalStateException(impossible);
        }
    }
}
