package nsquorum;

import java.util.List;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicReference;

/** The nodes, and the one at which calls begin. Only a client that prefers leaders has {@code leaders}. */
record Cluster(
        List<Node> nodes,
        AtomicReference<Node> preferred,
        Optional<Leaders> leaders,
        Token token,
        Transport transport) {
    private static final long PROBE_MAX_MS = 1000;

    Cluster(List<Node> nodes, Optional<Leaders> leaders, Token token) {
        this(nodes, new AtomicReference<>(nodes.get(0)), leaders, token, new Transport());
    }

    /** Moves the topic only to an address that answers a ping. Unlike a publish, a ping is safe to abandon. */
    void seekLeader(Request request, long deadline) {
        if (leaders.isEmpty() || request.topic().isEmpty()) {
            return;
        }
        String topic = request.topic().get();
        Optional<Node> next = leaders.get().beginProbe(topic);
        if (next.isPresent()) {
            leaders.get().endProbe(topic, next.get(), answersPing(next.get(), deadline));
        }
    }

    private boolean answersPing(Node node, long deadline) {
        long now = Time.now();
        // A probe leaves most of the call's time to the request itself.
        long limitMs = Math.min(PROBE_MAX_MS, (deadline - now) / 4);
        try {
            return transport.send(node, Request.PING.seekingLeader(), token.value(), now + limitMs).status() == 200;
        } catch (Failure noAnswer) {
            return false;
        }
    }

    Node firstFor(Request request) {
        return leaders.flatMap(known -> request.topic().flatMap(known::nodeOf)).orElseGet(preferred::get);
    }

    void noteAnswer(Request request, Node node, Response response, boolean isRetry) {
        if (leaders.isPresent() && request.topic().isPresent()) {
            leaders.get().noteAnswer(request.topic().get(), node, response, isRetry);
        }
    }

    void noteFailure(Node node, Failure failure) {
        if (leaders.isPresent() && failure.kind != Failure.Kind.REFUSED) {
            leaders.get().noteFailure(node);
        }
    }

    /** Tells the searches to avoid a forwarding node. */
    void skip(Node node) {
        leaders.ifPresent(known -> known.noteFailure(node));
    }

    Node after(Node node) {
        return nodes.get((nodes.indexOf(node) + 1) % nodes.size());
    }
}
