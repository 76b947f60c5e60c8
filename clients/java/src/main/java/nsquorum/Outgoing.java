package nsquorum;

import java.nio.charset.StandardCharsets;

/** A message for {@link Client#publishMessages}, with its own keys, delay and headers. */
public record Outgoing(byte[] body, PublishOptions options) {
    /** The text is sent in UTF-8. */
    public Outgoing(String body, PublishOptions options) {
        this(Request.wellFormed(body).getBytes(StandardCharsets.UTF_8), options);
    }
}
