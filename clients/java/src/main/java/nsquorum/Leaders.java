package nsquorum;

import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.stream.Stream;

/** Moves each topic from address to address, until one answers without X-NSQ-Not-Leader. */
final class Leaders {
    // A full table is cleared, and each topic searches again.
    private static final int TOPICS_MAX = 1024;
    // After a round in vain, because the leader may not be among the addresses.
    private static final long SEARCH_PAUSE_MS = 60_000;
    // Each request to a hanging node waits for seconds.
    private static final long SKIP_FAILED_MS = 60_000;

    private static final class Search {
        // The addresses that have said in this round that another node leads the topic.
        final Set<Node> notLeaders = new HashSet<>();
        Node node;
        // The search rests after a round in vain, and while a request probes for it.
        long pausedUntil;

        Search(Node node) {
            this.node = node;
        }
    }

    private final List<Node> nodes;
    private final boolean isOn;
    private final Map<String, Search> searches = new HashMap<>();
    private final Map<Node, Long> skippedUntil = new HashMap<>();

    /** Unless {@code isOn}, no search begins, so no topic has a node. */
    Leaders(List<Node> nodes, boolean isOn) {
        this.nodes = nodes;
        this.isOn = isOn;
    }

    synchronized Optional<Node> nodeOf(String topic) {
        return Optional.ofNullable(searches.get(topic)).map(search -> search.node);
    }

    synchronized void noteAnswer(String topic, Node node, Response response, boolean isRetry) {
        if (!isOn) {
            return;
        }
        if (searches.size() >= TOPICS_MAX && !searches.containsKey(topic)) {
            searches.clear();
        }
        Search search = searches.computeIfAbsent(topic, unused -> new Search(node));
        if (isRetry) {
            search.node = node;
        }
        // A concurrent request has already moved the topic on.
        if (!search.node.equals(node)) {
            return;
        }
        if (!"true".equals(response.headers().get("X-NSQ-Not-Leader"))) {
            search.notLeaders.clear();
        } else {
            search.notLeaders.add(node);
        }
    }

    /** The address to try next, if the topic should move. Concurrent requests stay where they are served. */
    synchronized Optional<Node> beginProbe(String topic) {
        Search search = searches.get(topic);
        if (search == null || Time.now() < search.pausedUntil || !search.notLeaders.contains(search.node)) {
            return Optional.empty();
        }
        search.pausedUntil = Time.now() + SEARCH_PAUSE_MS;
        Optional<Node> next = usableAfter(search.node).filter(node -> !search.notLeaders.contains(node)).findFirst();
        if (next.isEmpty()) {
            search.notLeaders.clear();
        }
        return next;
    }

    /** A failed probe moves no topic away from the address, which may only be slow. */
    synchronized void endProbe(String topic, Node node, boolean isHealthy) {
        if (!isHealthy) {
            skippedUntil.put(node, Time.now() + SKIP_FAILED_MS);
        }
        Search search = searches.get(topic);
        if (search != null) {
            search.pausedUntil = 0;
            if (isHealthy) {
                search.node = node;
            }
        }
    }

    /** All topics leave the address, so that they do not each wait for a hanging node. */
    synchronized void noteFailure(Node node) {
        skippedUntil.put(node, Time.now() + SKIP_FAILED_MS);
        Node next = usableAfter(node).findFirst().orElse(node.successors(nodes).get(0));
        for (Search search : searches.values()) {
            if (search.node.equals(node)) {
                search.node = next;
            }
        }
    }

    private Stream<Node> usableAfter(Node node) {
        long now = Time.now();
        return node.successors(nodes).stream().filter(other -> now >= skippedUntil.getOrDefault(other, now));
    }
}
