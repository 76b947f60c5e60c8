package nsquorum;

import java.io.IOException;
import java.net.InetAddress;
import java.net.SocketTimeoutException;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.hc.core5.http.ClassicHttpRequest;
import org.apache.hc.core5.http.HttpException;
import org.apache.hc.core5.http.message.BasicClassicHttpRequest;

/** Sends single requests over pooled connections. */
final class Transport {
    // Above the nodes' --publish-timeout of 5 s: a node cannot drop the publish of a client that has left.
    private static final long SILENCE_MAX_MS = 6000;
    // A large request gets more time, because its bytes still travel after the system has taken them.
    private static final long UPLOAD_BYTES_PER_MS = 1 << 10;

    private final Map<Node, Pool> pools = new ConcurrentHashMap<>();
    private final Watchdog watchdog = new Watchdog();

    /** {@code token} may be null. */
    Response send(Node node, Request request, String token, long deadline) throws Failure {
        ClassicHttpRequest head = encodeHead(node, request, token);
        long silenceMaxMs = request.waitMs() + SILENCE_MAX_MS + request.body().length / UPLOAD_BYTES_PER_MS;
        var limits = new Connection.Limits(deadline, Math.toIntExact(silenceMaxMs));
        Pool pool = pools.computeIfAbsent(node, unused -> new Pool(node, watchdog));
        Connection connection;
        try {
            connection = pool.take(limits);
        } catch (IOException | IllegalArgumentException error) {
            throw Failure.ofSilence(error, false);
        }
        boolean isKept = false;
        try {
            Response response = connection.exchange(head, request.body());
            isKept = response.keepsConnection() && pool.keep(connection);
            return response;
        } catch (IOException | HttpException | IllegalArgumentException error) {
            pool.leave(connection.address());
            boolean hasTimedOut = connection.hasTimedOut(error);
            throw Failure.ofSilence(hasTimedOut ? new SocketTimeoutException("timed out") : error, true);
        } finally {
            if (!isKept) {
                connection.close();
            }
        }
    }

    private static ClassicHttpRequest encodeHead(Node node, Request request, String token) {
        var head = new BasicClassicHttpRequest(request.method(), null, null, request.target());
        head.addHeader("Host", node.authority());
        head.addHeader("User-Agent", "nsquorum-java");
        head.addHeader("Content-Length", request.body().length);
        if (token != null) {
            head.addHeader("Authorization", "Bearer " + token);
        }
        request.headers().forEach(head::addHeader);
        return head;
    }

    void leave(Node node, InetAddress failed) {
        pools.get(node).leave(failed);
    }

    void closeIdle() {
        pools.values().forEach(Pool::closeIdle);
    }
}
