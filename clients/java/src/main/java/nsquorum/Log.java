package nsquorum;

import java.lang.System.Logger.Level;

/** The library's one logger. */
final class Log {
    private static final System.Logger LOGGER = System.getLogger("nsquorum");
    // For the JVM's shutdown, in which java.util.logging removes its handlers.
    static volatile boolean copiesToStderr;

    private Log() {}

    static void warning(String format, Object... values) {
        log(Level.WARNING, format.formatted(values), null);
    }

    static void error(Throwable cause, String format, Object... values) {
        log(Level.ERROR, format.formatted(values), cause);
    }

    private static void log(Level level, String text, Throwable cause) {
        LOGGER.log(level, text, cause);
        if (copiesToStderr) {
            System.err.println("nsquorum " + level + ": " + text + (cause == null ? "" : ": " + cause));
        }
    }
}
