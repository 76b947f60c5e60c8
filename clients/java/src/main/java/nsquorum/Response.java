package nsquorum;

import java.net.InetAddress;
import java.util.Map;

/** Lookups in {@code headers} ignore case. {@code address} is the one that has answered. */
record Response(int status, Map<String, String> headers, String body, boolean keepsConnection, InetAddress address) {
    /** A proxy's own answer, whatever its status, does not say what the node behind it has done. */
    boolean isFromNode() {
        return headers.containsKey("X-NSQ-Content-Type");
    }

    boolean isFromOtherCluster() {
        return isFromNode() && status == 421;
    }
}
