package nsquorum;

import java.io.IOException;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.TreeMap;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;
import org.apache.hc.core5.http.ClassicHttpRequest;
import org.apache.hc.core5.http.ClassicHttpResponse;
import org.apache.hc.core5.http.Header;
import org.apache.hc.core5.http.HttpException;
import org.apache.hc.core5.http.config.Http1Config;
import org.apache.hc.core5.http.impl.DefaultConnectionReuseStrategy;
import org.apache.hc.core5.http.io.entity.EntityTemplate;
import org.apache.hc.core5.http.io.entity.EntityUtils;

/** One HTTP connection. It never repeats a request, so its caller knows of every attempt that may have stored. */
final class Connection {
    // Far above an answer of /receive, also with a raised --max-msg-size.
    private static final int RESPONSE_BYTES_MAX = 256 << 20;
    // Firewalls forget idle connections without telling either end.
    private static final long IDLE_MAX_MS = 30_000;
    // The check takes a millisecond.
    private static final long CHECK_AFTER_IDLE_MS = 100;
    // A body is written in parts, so that a slow upload shows its progress.
    private static final int PART_BYTES = 16 << 10;
    private static final Http1Config HEAD_LIMITS =
            Http1Config.custom().setMaxLineLength(64 << 10).setMaxHeaderCount(256).build();

    /** A request ends at its deadline, or when no byte has moved for so long. */
    record Limits(long deadline, int silenceMaxMs) {}

    final InetAddress address;
    private final Socket socket = new Socket();
    private final HttpConnection http = new HttpConnection(HEAD_LIMITS);
    private Limits limits;
    private Thread user = Thread.currentThread();
    // The watchdog closes the connection at this time.
    private long closeAt;
    private boolean wasOverdue;
    private long idleSince;

    Connection(InetAddress address, Limits limits) {
        this.address = address;
        this.limits = limits;
        this.closeAt = limits.deadline();
    }

    void connect(Node node, long timeoutMs) throws IOException {
        socket.setTcpNoDelay(true);
        // After a plain close, the system goes on sending an abandoned request. By then its id may be forgotten.
        socket.setSoLinger(true, 0);
        int limitMs = (int) Math.max(1, timeoutMs);
        socket.setSoTimeout(limitMs);
        socket.connect(new InetSocketAddress(address, node.port()), limitMs);
        if (node.tls() == null) {
            http.bind(socket);
            return;
        }
        var secure = (SSLSocket) node.tls().createSocket(socket, node.host(), node.port(), true);
        SSLParameters parameters = secure.getSSLParameters();
        parameters.setEndpointIdentificationAlgorithm("HTTPS");
        secure.setSSLParameters(parameters);
        secure.startHandshake();
        http.bind(secure);
    }

    /** Takes an idle connection into use, and says whether it can take a request. */
    boolean resume(Limits limits) {
        synchronized (this) {
            this.limits = limits;
            closeAt = limits.deadline();
            user = Thread.currentThread();
        }
        try {
            boolean isOpen = !socket.isClosed() && (Time.now() - idleSince < CHECK_AFTER_IDLE_MS || !http.isStale());
            return isOpen && !hasSurplus();
        } catch (IOException broken) {
            return false;
        }
    }

    /** The next request would take such bytes for its own answer. TLS does not count those that it has not read. */
    private boolean hasSurplus() throws IOException {
        return http.hasUnreadBytes() || socket.getInputStream().available() > 0;
    }

    synchronized void rest() {
        user = null;
        idleSince = Time.now();
        closeAt = idleSince + IDLE_MAX_MS;
    }

    /** The socket's own timeout bounds the reads, so bytes that arrived while the JVM stood still are not missed. */
    Response exchange(ClassicHttpRequest request, byte[] body) throws IOException, HttpException {
        socket.setSoTimeout(limits.silenceMaxMs());
        request.setEntity(new EntityTemplate(body.length, null, null, out -> write(body, out)));
        try {
            boundNextWrite();
            http.sendRequestHeader(request);
            http.sendRequestEntity(request);
            http.flush();
        } catch (IOException closedEarly) {
            // A node that refuses an oversized body answers and closes without reading it.
        }
        synchronized (this) {
            closeAt = limits.deadline();
        }
        return receive(request);
    }

    private void write(byte[] body, OutputStream out) throws IOException {
        for (int first = 0; first < body.length; first += PART_BYTES) {
            out.write(body, first, Math.min(PART_BYTES, body.length - first));
            boundNextWrite();
        }
    }

    private synchronized void boundNextWrite() {
        closeAt = Math.min(limits.deadline(), Time.now() + limits.silenceMaxMs());
    }

    private Response receive(ClassicHttpRequest request) throws IOException, HttpException {
        ClassicHttpResponse response = http.receiveResponseHeader();
        while (response.getCode() < 200) {
            response = http.receiveResponseHeader();
        }
        http.receiveResponseEntity(response);
        byte[] body = EntityUtils.toByteArray(response.getEntity(), RESPONSE_BYTES_MAX);
        Map<String, String> headers = new TreeMap<>(String.CASE_INSENSITIVE_ORDER);
        for (Header header : response.getHeaders()) {
            headers.put(header.getName(), header.getValue());
        }
        // After an error, the server may not have read the whole request.
        boolean keepsConnection =
                response.getCode() == 200 && DefaultConnectionReuseStrategy.INSTANCE.keepAlive(request, response, null);
        String text = new String(body, StandardCharsets.UTF_8);
        return new Response(response.getCode(), headers, text, keepsConnection, address);
    }

    /** Whether silence or the deadline has caused this error. */
    synchronized boolean hasTimedOut(Exception error) {
        return wasOverdue || error instanceof SocketTimeoutException;
    }

    /** Says whether the connection is closed now. */
    synchronized boolean closeIfOverdue() {
        wasOverdue = Time.now() >= closeAt;
        if (wasOverdue || (user != null && user.isInterrupted())) {
            close();
        }
        return socket.isClosed();
    }

    /** Closes below TLS, whose own close can block. */
    void close() {
        try {
            socket.close();
        } catch (IOException error) {
            Log.error(error, "cannot close a connection");
        }
    }
}
