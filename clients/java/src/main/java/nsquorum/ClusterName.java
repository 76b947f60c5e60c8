package nsquorum;

import java.util.HashSet;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** The name of the cluster that first served a client. Each request has it, so that other clusters do nothing. */
final class ClusterName {
    static final String HEADER = "X-NSQ-Cluster";
    static final Request QUESTION = Request.PING.withHeader(HEADER, "unknown");

    // The addresses at which an answer had the name.
    private final Set<Node> homes = new HashSet<>();
    private final Set<Node> reportedStrangers = ConcurrentHashMap.newKeySet();
    // Null until a cluster has served the client, or its addresses have agreed on one.
    private volatile String name;

    boolean isKnown() {
        return name != null;
    }

    /** Takes the one cluster that most answers name. */
    synchronized void takeAgreed(Map<Node, String> names) throws Failure {
        var named = names.values().stream().filter(answered -> !answered.equals("unknown")).toList();
        if (Set.copyOf(named).size() > 1 || !names.isEmpty() && 2 * named.size() <= names.size()) {
            var addresses = names.keySet().stream().map(Node::authority).toList();
            throw Failure.ofUnsent("OTHER_CLUSTER", "the addresses " + String.join(", ", addresses)
                    + " are starting or belong to different clusters, so the client waits");
        }
        names.forEach((node, answered) -> learn(null, answered, node, named.contains(answered)));
    }

    synchronized Request label(Request request) {
        return name == null ? request : request.withHeader(HEADER, name);
    }

    /** Whether the address is a home, and other clusters have taken all homes, as when a cluster is made anew. */
    synchronized boolean isGoneFrom(Node node, Set<Node> ofOtherClusters) {
        return homes.contains(node) && ofOtherClusters.containsAll(homes);
    }

    /** Renewals need the lock, so a slow logger must not run under it. */
    void noteAnswer(Request sent, Node node, boolean isFirst, Response response) throws Failure {
        String sentName = sent.headers().get(HEADER);
        String answered = response.isFromNode() ? response.headers().get(HEADER) : null;
        if (answered != null && learn(sentName, answered, node, response.status() == 200 || isFirst && !isKnown())) {
            Log.warning("the client follows another cluster, which has answered at %s", node.authority());
        }
        // A request that left before the client had a name is served by any cluster.
        boolean isLateStranger = sentName == null && answered != null && name != null && !answered.equals(name);
        if ((isLateStranger || response.isFromOtherCluster()) && reportedStrangers.add(node)) {
            Log.warning("%s belongs to another cluster, and is skipped", node.authority());
        }
        if (isLateStranger) {
            throw Failure.ofLateStranger(response);
        }
    }

    /** Takes a first or a new name, but none from a late answer. Returns whether the client has left a cluster. */
    private synchronized boolean learn(String sent, String answered, Node node, boolean mayTake) {
        boolean isNew = mayTake && Objects.equals(sent, name) && !answered.equals(name);
        if (isNew) {
            name = answered;
            homes.clear();
        }
        if (answered.equals(name)) {
            homes.add(node);
        }
        return isNew && sent != null;
    }
}
