package nsquorum;

import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;

/** A client's token, and the file from which it is renewed. */
final class Token {
    static final Token NONE = new Token(null, null);

    // The commands have the same limit.
    private static final int FILE_BYTES_MAX = 1 << 20;

    private final Path file;
    private volatile String value;

    private Token(Path file, String value) {
        this.file = file;
        this.value = value;
    }

    static Token of(String text) {
        return new Token(null, checked(text));
    }

    static Token ofFile(Path file) throws IOException {
        return new Token(file, read(file));
    }

    /** Null if the client has no token. */
    String value() {
        return value;
    }

    /** Reads the file again, and returns whether there is another token than the denied one. */
    synchronized boolean renew(String denied) {
        // A pipe gives its content once, and a second read may wait for ever.
        if (file == null || !Files.isRegularFile(file)) {
            return false;
        }
        try {
            value = read(file);
        } catch (IOException | IllegalArgumentException error) {
            Log.warning("cannot read %s again, so the token stays: %s", file, error);
        }
        return !value.equals(denied);
    }

    /** Takes UTF-8 and UTF-16 with a byte order mark, which editors and shells on Windows write. */
    private static String read(Path file) throws IOException {
        byte[] bytes;
        try (InputStream in = Files.newInputStream(file)) {
            bytes = in.readNBytes(FILE_BYTES_MAX + 1);
        }
        if (bytes.length > FILE_BYTES_MAX) {
            throw new IOException(file + " is too large for a token");
        }
        // No text in UTF-8 has these bytes.
        boolean isUtf16 = bytes.length > 0 && (bytes[0] == (byte) 0xFF || bytes[0] == (byte) 0xFE);
        String text = new String(bytes, isUtf16 ? StandardCharsets.UTF_16 : StandardCharsets.UTF_8);
        return checked(text.replaceFirst("^\uFEFF+", ""));
    }

    private static String checked(String text) {
        if (!text.strip().matches("\\p{Print}+")) {
            throw new IllegalArgumentException("the token must be one line of ASCII");
        }
        return text.strip();
    }
}
