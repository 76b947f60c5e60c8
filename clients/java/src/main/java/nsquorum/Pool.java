package nsquorum;

import java.io.IOException;
import java.net.InetAddress;
import java.net.SocketTimeoutException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.LinkedBlockingDeque;
import javax.net.ssl.SSLException;

/** The connections to one server's name, which may have several addresses. */
final class Pool {
    private static final int IDLE_MAX = 256;

    private final Node node;
    private final Watchdog watchdog;
    private final Deque<Connection> idle = new LinkedBlockingDeque<>(IDLE_MAX);
    private volatile InetAddress lastFailed;

    Pool(Node node, Watchdog watchdog) {
        this.node = node;
        this.watchdog = watchdog;
    }

    Connection take(Connection.Limits limits) throws IOException {
        for (Connection connection = idle.poll(); connection != null; connection = idle.poll()) {
            if (connection.resume(limits)) {
                return connection;
            }
            connection.close();
        }
        return connect(limits);
    }

    /** Returns whether there was room. */
    boolean keep(Connection connection) {
        connection.rest();
        return idle.offerFirst(connection);
    }

    /** Drops the idle connections of a failed address. New connections begin at the name's next address. */
    void leave(InetAddress failed) {
        lastFailed = failed;
        for (Connection connection : idle) {
            if (connection.address().equals(failed) && idle.remove(connection)) {
                connection.close();
            }
        }
    }

    void closeIdle() {
        for (Connection connection = idle.poll(); connection != null; connection = idle.poll()) {
            connection.close();
        }
    }

    private Connection connect(Connection.Limits limits) throws IOException {
        long connectBy = Math.min(limits.deadline(), Time.now() + limits.silenceMaxMs());
        List<InetAddress> addresses = new ArrayList<>(List.of(InetAddress.getAllByName(node.host())));
        Collections.rotate(addresses, -(addresses.indexOf(lastFailed) + 1));
        for (int tried = 0; ; tried++) {
            var connection = new Connection(addresses.get(tried), limits);
            watchdog.watch(connection);
            try {
                connection.connect(node, (connectBy - Time.now()) / (addresses.size() - tried));
                return connection;
            } catch (IOException error) {
                connection.close();
                leave(connection.address());
                boolean isInterrupted = Thread.currentThread().isInterrupted();
                boolean isLast = tried == addresses.size() - 1 || Time.now() >= connectBy || isInterrupted;
                if (connection.hasTimedOut(error)) {
                    if (isLast) {
                        throw new SocketTimeoutException("timed out");
                    }
                } else if (isLast || error instanceof SSLException) {
                    throw error;
                }
            }
        }
    }
}
