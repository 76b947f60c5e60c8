package nsquorum;

import java.io.IOException;
import java.io.InterruptedIOException;
import java.net.InetAddress;
import java.net.SocketTimeoutException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Deque;
import java.util.List;
import java.util.concurrent.LinkedBlockingDeque;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Predicate;
import javax.net.ssl.SSLException;
import org.apache.hc.core5.http.ClassicHttpRequest;
import org.apache.hc.core5.http.HttpException;

/** Sends single requests over the connections to one server's name, which may have several addresses. */
final class Pool {
    private static final int IDLE_MAX = 256;
    // A stall lets calls pile up, and a handshake for each of them would prolong it.
    private static final int CONNECTING_MAX = 4;
    // Above the nodes' --publish-timeout of 5 s: a node cannot drop the publish of a client that has left.
    private static final long SILENCE_MAX_MS = 6000;
    // A large request gets more time, because its bytes still travel after the system has taken them.
    private static final long UPLOAD_BYTES_PER_MS = 1 << 10;

    private final Node node;
    private final Watchdog watchdog;
    private final Deque<Connection> idle = new LinkedBlockingDeque<>(IDLE_MAX);
    private final Semaphore slots = new Semaphore(CONNECTING_MAX);
    // Not a monitor, because a virtual thread that waits on one blocks its carrier.
    private final Lock lock = new ReentrantLock();
    private final Condition freed = lock.newCondition();
    private volatile InetAddress lastFailed;

    Pool(Node node, Watchdog watchdog) {
        this.node = node;
        this.watchdog = watchdog;
    }

    /** {@code token} may be null. */
    Response send(Request request, String token, long deadline) throws Failure {
        ClassicHttpRequest head = request.head(node, token);
        long silenceMaxMs = request.waitMs() + SILENCE_MAX_MS + request.body().length / UPLOAD_BYTES_PER_MS;
        Connection connection;
        try {
            connection = take(new Connection.Limits(deadline, Math.toIntExact(silenceMaxMs)));
        } catch (IOException | IllegalArgumentException error) {
            throw Failure.ofSilence(error, false);
        }
        boolean isKept = false;
        try {
            Response response = connection.exchange(head, request.body());
            connection.rest();
            isKept = response.keepsConnection() && idle.offerFirst(connection);
            return response;
        } catch (IOException | HttpException | IllegalArgumentException error) {
            leave(connection.address);
            boolean hasTimedOut = connection.hasTimedOut(error);
            throw Failure.ofSilence(hasTimedOut ? new SocketTimeoutException("timed out") : error, true);
        } finally {
            if (isKept) {
                wakeOne();
            } else {
                connection.close();
            }
        }
    }

    /** Drops the idle connections of a failed address. New connections begin at the name's next address. */
    void leave(InetAddress failed) {
        lastFailed = failed;
        closeIdle(failed::equals);
    }

    void closeIdle(Predicate<InetAddress> isChosen) {
        for (Connection connection : idle) {
            if (isChosen.test(connection.address) && idle.remove(connection)) {
                connection.close();
            }
        }
    }

    private Connection take(Connection.Limits limits) throws IOException {
        long connectBy = Math.min(limits.deadline(), Time.now() + limits.silenceMaxMs());
        for (var connection = idleOrSlot(connectBy); connection != null; connection = idleOrSlot(connectBy)) {
            if (connection.resume(limits)) {
                return connection;
            }
            connection.close();
        }
        try {
            return connect(limits, connectBy);
        } finally {
            slots.release();
            wakeOne();
        }
    }

    /** Waits for an idle connection. Returns null if it has taken a slot for opening one instead. */
    private Connection idleOrSlot(long connectBy) throws IOException {
        lock.lock();
        try {
            while (true) {
                Connection connection = idle.poll();
                if (connection != null || slots.tryAcquire()) {
                    return connection;
                }
                if (Time.now() >= connectBy) {
                    throw new SocketTimeoutException("timed out");
                }
                freed.await(connectBy - Time.now(), TimeUnit.MILLISECONDS);
            }
        } catch (InterruptedException interrupt) {
            Thread.currentThread().interrupt();
            throw new InterruptedIOException("interrupted while waiting for a connection");
        } finally {
            lock.unlock();
        }
    }

    private void wakeOne() {
        lock.lock();
        try {
            freed.signal();
        } finally {
            lock.unlock();
        }
    }

    private Connection connect(Connection.Limits limits, long connectBy) throws IOException {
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
                leave(connection.address);
                boolean isInterrupted = Thread.currentThread().isInterrupted();
                boolean isLast = tried == addresses.size() - 1 || Time.now() >= connectBy || isInterrupted;
                IOException cause = connection.hasTimedOut(error) ? new SocketTimeoutException("timed out") : error;
                if (isLast || cause instanceof SSLException) {
                    throw cause;
                }
            }
        }
    }
}
