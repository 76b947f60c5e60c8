package nsquorum;

import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.Arrays;
import java.util.Deque;
import java.util.Optional;
import java.util.concurrent.LinkedBlockingDeque;

/** The ids of calls that may have stored their messages. A program's resend takes the id, and so stores once. */
final class Resends {
    record UnknownCall(String topic, byte[] digest, byte[] id, Moment since) {}

    private static final int CALLS_MAX = 1024;

    private final Deque<UnknownCall> calls = new LinkedBlockingDeque<>(CALLS_MAX);

    void keep(String topic, byte[] body, byte[] id, Moment since) {
        var call = new UnknownCall(topic, digestOf(body), id, since);
        while (!calls.offerLast(call)) {
            calls.pollFirst();
        }
    }

    Optional<UnknownCall> take(String topic, byte[] body) {
        if (calls.isEmpty()) {
            return Optional.empty();
        }
        byte[] digest = digestOf(body);
        for (UnknownCall call : calls) {
            if (Arrays.equals(call.digest, digest) && call.topic.equals(topic) && calls.remove(call)) {
                return Optional.of(call);
            }
        }
        return Optional.empty();
    }

    /** Of a call's body after its id. */
    private static byte[] digestOf(byte[] body) {
        try {
            var digest = MessageDigest.getInstance("SHA-256");
            digest.update(body, Request.CALL_ID_BYTES, body.length - Request.CALL_ID_BYTES);
            return digest.digest();
        } catch (NoSuchAlgorithmException impossible) {
            throw new IllegalStateException(impossible);
        }
    }
}
