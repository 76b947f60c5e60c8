package nsquorum;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocketFactory;

/** A node's address. {@code tls} is null for plain HTTP. */
record Node(String host, int port, SSLSocketFactory tls) {
    private static final Map<String, Integer> DEFAULT_PORTS = Map.of("https", 443, "http", 80, "", 4151);
    // java.net.URI takes no underscore in a host, and names of containers often have one.
    private static final Pattern FORM =
            Pattern.compile("(?:(?<scheme>https?)://)?(?<host>[\\w.-]+|\\[[\\p{XDigit}:.]+])(?::(?<port>\\d{1,5}))?/*");
    // InetAddress would look a name up, and its answer may change.
    private static final Pattern LOOPBACK =
            Pattern.compile("(?i)localhost|127(\\.(25[0-5]|2[0-4]\\d|1\\d\\d|[1-9]?\\d)){3}|\\[[0:]+:0*1]");

    static Node parse(String server, SSLContext tls, Token token) {
        if (server.contains("@")) {
            throw new IllegalArgumentException("a server's address takes no user or password: give a token");
        }
        Matcher url = FORM.matcher(server.strip());
        if (!url.matches()) {
            throw new IllegalArgumentException(
                    "a server is https://HOST[:PORT], http://HOST[:PORT] or HOST[:PORT], not '" + server + "'");
        }
        String scheme = Objects.requireNonNullElse(url.group("scheme"), "");
        if (tls != null && scheme.isEmpty()) {
            throw new IllegalArgumentException("with TLS settings, write https://" + server + " or http://" + server);
        }
        int port = url.group("port") == null ? DEFAULT_PORTS.get(scheme) : Integer.parseInt(url.group("port"));
        if (port > 0xFFFF) {
            throw new IllegalArgumentException("the port of " + server + " is too high");
        }
        if (token.value() != null && scheme.isEmpty() && !LOOPBACK.matcher(url.group("host")).matches()) {
            String authority = url.group("host") + ":" + port;
            throw new IllegalArgumentException("the token would go to " + authority + " without TLS: write https:// "
                    + "and the node's HTTPS port, or http://" + authority + " to accept clear text");
        }
        SSLSocketFactory sockets = null;
        if (scheme.equals("https")) {
            sockets = tls == null ? (SSLSocketFactory) SSLSocketFactory.getDefault() : tls.getSocketFactory();
        }
        return new Node(url.group("host"), port, sockets);
    }

    /** All nodes in the order in which they are tried after this one, which comes last. */
    List<Node> successors(List<Node> nodes) {
        List<Node> inTurn = new ArrayList<>(nodes);
        Collections.rotate(inTurn, -(nodes.indexOf(this) + 1));
        return inTurn;
    }

    String authority() {
        return host + ":" + port;
    }
}
