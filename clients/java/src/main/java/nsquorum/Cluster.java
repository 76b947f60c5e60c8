package nsquorum;

import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BooleanSupplier;
import java.util.stream.Collectors;

/** The nodes, and what all calls of a client know about them. */
final class Cluster {
    private static final long PROBE_MAX_MS = 1000;
    private static final long FIRST_LIMIT_MIN_MS = PROBE_MAX_MS / 16;

    final List<Node> nodes;
    // Where a call begins if its topic has no node of its own.
    final AtomicReference<Node> preferred;
    final Leaders leaders;
    final ClusterName name = new ClusterName();
    final Token token;
    final Map<Node, Pool> pools;
    // Each call that ends while the addresses are asked halves the first one's time, so that short calls get past it.
    private volatile long firstLimitMs = PROBE_MAX_MS;

    Cluster(List<Node> nodes, boolean prefersLeader, Token token) {
        this.nodes = nodes;
        this.preferred = new AtomicReference<>(nodes.get(0));
        this.leaders = new Leaders(nodes, prefersLeader);
        this.token = token;
        var watchdog = new Watchdog();
        this.pools = nodes.stream().collect(Collectors.toMap(node -> node, node -> new Pool(node, watchdog)));
    }

    Response send(Node node, Request request, String tokenValue, long deadline) throws Failure {
        Request sent = name.label(request);
        Response response = pools.get(node).send(sent, tokenValue, deadline);
        name.noteAnswer(sent, node, node.equals(nodes.get(0)), response);
        return response;
    }

    /** A client without a name would join any cluster. So its addresses must agree before it passes the first. */
    void checkAgreement(Node target, long deadline, BooleanSupplier isCancelled) throws Failure {
        if (name.isKnown() || target.equals(nodes.get(0))) {
            return;
        }
        Map<Node, String> names = new LinkedHashMap<>();
        long limitMs = firstLimitMs;
        for (Node node : nodes) {
            long end = node.equals(nodes.get(0)) ? Math.min(deadline, Time.now() + limitMs) : deadline;
            try {
                Response response = pools.get(node).send(ClusterName.QUESTION, token.value(), end);
                names.put(node, response.headers().get(ClusterName.HEADER));
            } catch (Failure noAnswer) {
                // The address does not count.
            }
            if (Time.now() >= deadline || isCancelled.getAsBoolean()) {
                firstLimitMs = Math.max(limitMs / 2, FIRST_LIMIT_MIN_MS);
                throw Failure.ofUnsent("NO_ANSWER", "timed out or interrupted while asking for the cluster's name");
            }
        }
        firstLimitMs = PROBE_MAX_MS;
        names.values().removeIf(answered -> answered == null);
        name.takeAgreed(names);
    }

    /** Moves the topic only to an address that answers a ping. Unlike a publish, a ping is safe to abandon. */
    void seekLeader(String topic, long deadline) {
        leaders.beginProbe(topic).ifPresent(next -> leaders.endProbe(topic, next, answersPing(next, deadline)));
    }

    private boolean answersPing(Node node, long deadline) {
        long now = Time.now();
        // A probe leaves most of the call's time to the request itself.
        long limitMs = Math.min(PROBE_MAX_MS, (deadline - now) / 4);
        try {
            return send(node, Request.PING.seekingLeader(), token.value(), now + limitMs).status() == 200;
        } catch (Failure noAnswer) {
            return false;
        }
    }
}
