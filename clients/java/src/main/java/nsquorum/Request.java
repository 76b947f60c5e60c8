package nsquorum;

import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import java.util.StringJoiner;

/** {@code waitMs} is how long a healthy node may hold the request. */
record Request(String path, Map<String, String> query, Map<String, String> headers, byte[] body, long waitMs) {
    static Request post(String path, Map<String, String> query, byte[] body) {
        return new Request(path, query, Map.of(), body, 0);
    }

    Request withHeader(String name, String value) {
        Map<String, String> more = new HashMap<>(headers);
        more.put(name, value);
        return new Request(path, query, more, body, waitMs);
    }

    Optional<String> topic() {
        return Optional.ofNullable(query.get("topic"));
    }

    boolean isPublish() {
        return path.equals("/pub") || path.equals("/mpub");
    }

    String target() {
        var target = new StringJoiner("&", path + "?", "");
        query.forEach((name, value) -> target.add(escape(name) + "=" + escape(value)));
        return target.toString();
    }

    private static String escape(String text) {
        return URLEncoder.encode(wellFormed(text), StandardCharsets.UTF_8);
    }

    /** Java would encode half a surrogate pair as '?', which can make two keys equal. */
    static String wellFormed(String text) {
        if (!text.equals(new String(text.getBytes(StandardCharsets.UTF_8), StandardCharsets.UTF_8))) {
            throw new IllegalArgumentException("a body, key or header has half a surrogate pair");
        }
        return text;
    }
}
