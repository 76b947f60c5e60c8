package nsquorum;

import com.google.gson.JsonObject;
import java.security.cert.CertificateException;
import java.util.Set;
import java.util.regex.Pattern;
import javax.net.ssl.SSLException;

/** A failed attempt, and what it proves. */
final class Failure extends Exception {
    enum Kind {
        /** Every node would refuse the request. */
        REFUSED,
        /** A token or certificate is wrong, perhaps only at this node. */
        DENIED,
        NOT_STORED,
        UNKNOWN
    }

    private static final long serialVersionUID = 1;
    // Another address would answer the same, but only for a while. Nothing is stored.
    private static final Set<String> CLUSTER_WIDE_CODES =
            Set.of("DUPLICATE_IN_FLIGHT", "TOO_MANY_DEFERRED", "TOO_MANY_TOPICS", "TOPIC_FULL");
    // After a 5xx that has neither such a code nor a cluster-wide one, the message may be stored.
    private static final Set<String> NOT_STORED_CODES = Set.of(
            "AUTH_FAILED", "DISK_FULL", "NO_MEMORY_FOR_TOPIC", "RECOVERING", "RESTORING", "TOO_MANY_NEW_TOPICS",
            "TOPIC_STOPPED");
    private static final Pattern CERTIFICATE_ALERT = Pattern.compile("fatal alert: \\w*(certificate|unknown_ca)");

    final Kind kind;
    final String code;
    final long retryAfterMs;

    private Failure(Kind kind, String code, String detail, long retryAfterMs) {
        super(detail);
        this.kind = kind;
        this.code = code;
        this.retryAfterMs = retryAfterMs;
    }

    static Failure ofSilence(Exception error, boolean wasSent) {
        String detail = error.toString();
        if (error instanceof SSLException
                && (error.getCause() instanceof CertificateException || CERTIFICATE_ALERT.matcher(detail).find())) {
            return new Failure(Kind.DENIED, "BAD_CERTIFICATE", detail, 0);
        }
        return new Failure(wasSent ? Kind.UNKNOWN : Kind.NOT_STORED, "NO_ANSWER", detail, 0);
    }

    static Failure ofResponse(Request request, Response response) {
        // A node or a proxy gives these before it handles the request, and a node adds none of its headers.
        if (response.status() == 414 || response.status() == 431) {
            return new Failure(Kind.REFUSED, "URL_TOO_LONG", "the names are too long for a URL", 0);
        }
        if (response.status() == 413 && !response.isFromNode() && request.isPublish()) {
            return new Failure(Kind.REFUSED, "BODY_TOO_BIG", "the body is too large for a proxy before the node", 0);
        }
        if (!response.isFromNode()) {
            return ofUnexpected(response);
        }
        try {
            JsonObject error = response.json();
            String code = error.get("message").getAsString();
            String detail = error.has("detail") ? error.get("detail").getAsString() : "status " + response.status();
            return new Failure(kindOf(response.status(), code), code, detail, retryAfterMs(response));
        } catch (RuntimeException malformed) {
            return ofUnexpected(response);
        }
    }

    static Failure ofUnexpected(Response response) {
        String detail = "status %d is not a node's answer: %.200s".formatted(response.status(), response.body());
        return new Failure(Kind.UNKNOWN, "UNEXPECTED_ANSWER", detail.replaceAll("\\p{C}", " "), retryAfterMs(response));
    }

    boolean isAnswerOfNode() {
        return !Set.of("NO_ANSWER", "UNEXPECTED_ANSWER", "BAD_CERTIFICATE").contains(code);
    }

    boolean isOfForwardingNode() {
        return code.equals("FORWARDING_NODE");
    }

    boolean blamesAddress() {
        return kind != Kind.REFUSED && !CLUSTER_WIDE_CODES.contains(code);
    }

    String detail(Node node, Request request) {
        return getMessage() + " (at " + node.authority() + request.path() + ")";
    }

    private static Kind kindOf(int status, String code) {
        if (status == 401 || status == 403) {
            return Kind.DENIED;
        }
        if ((status >= 400 && status < 500) || code.equals("CALL_FORGOTTEN")) {
            return Kind.REFUSED;
        }
        return NOT_STORED_CODES.contains(code) || CLUSTER_WIDE_CODES.contains(code) ? Kind.NOT_STORED : Kind.UNKNOWN;
    }

    private static long retryAfterMs(Response response) {
        return Time.retryAfterMs(response.headers().get("retry-after"));
    }
}
