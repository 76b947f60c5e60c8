package nsquorum;

import java.util.Map;
import java.util.OptionalInt;

/** Makes no spans. Only its subclass touches OpenTelemetry, which may be missing. */
class Tracing {
    /** A span that is current in this thread until it ends. */
    interface Active {
        /** The HTTP headers that carry the span's context, which the node gives to the messages. */
        default Map<String, String> headers() {
            return Map.of();
        }

        default void server(Node node) {}

        /** {@code type} is one of few values, by which errors are grouped. */
        default void fail(Throwable error, String type) {}

        default void end() {}
    }

    private static final Active NO_SPAN = new Active() {};

    static Tracing ofClassPath() {
        try {
            Class.forName("io.opentelemetry.api.GlobalOpenTelemetry");
            return OpenTelemetryTracing.ofGlobal();
        } catch (ClassNotFoundException missing) {
            return new Tracing();
        }
    }

    Active sending(String topic, OptionalInt batchSize) {
        return NO_SPAN;
    }

    Active processing(String topic, String channel, Message message) {
        return NO_SPAN;
    }
}
