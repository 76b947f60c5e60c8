package nsquorum;

import java.util.List;
import java.util.concurrent.atomic.AtomicReference;

/** The nodes, and the one at which calls begin. */
record Cluster(List<Node> nodes, AtomicReference<Node> preferred, Token token, Transport transport) {
    Cluster(List<Node> nodes, Token token) {
        this(nodes, new AtomicReference<>(nodes.get(0)), token, new Transport());
    }

    Node after(Node node) {
        return nodes.get((nodes.indexOf(node) + 1) % nodes.size());
    }
}
