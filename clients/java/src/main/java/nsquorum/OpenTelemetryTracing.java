package nsquorum;

import io.opentelemetry.api.GlobalOpenTelemetry;
import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanBuilder;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.api.trace.propagation.W3CTraceContextPropagator;
import io.opentelemetry.context.Context;
import io.opentelemetry.context.Scope;
import io.opentelemetry.context.propagation.TextMapGetter;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.OptionalInt;
import java.util.function.Supplier;

/** Spans for publishes and handlers. */
final class OpenTelemetryTracing extends Tracing {
    // No message has room for more, and a proxy may refuse a long header.
    private static final int VALUE_LENGTH_MAX = 2048;
    private static final W3CTraceContextPropagator PROPAGATOR = W3CTraceContextPropagator.getInstance();
    private static final boolean HAS_GET_OR_NOOP = Arrays.stream(GlobalOpenTelemetry.class.getMethods())
            .anyMatch(method -> method.getName().equals("getOrNoop"));
    private static final TextMapGetter<Message> HEADERS = new TextMapGetter<>() {
        @Override
        public Iterable<String> keys(Message message) {
            return message.headers().keySet();
        }

        @Override
        public String get(Message message, String name) {
            return message.headers().get(name);
        }
    };

    private final Supplier<OpenTelemetry> telemetry;

    private OpenTelemetryTracing(Supplier<OpenTelemetry> telemetry) {
        this.telemetry = telemetry;
    }

    static Tracing of(OpenTelemetry telemetry) {
        return new OpenTelemetryTracing(() -> telemetry);
    }

    /** After {@code get}, an application cannot register its SDK any more. Old versions have no other way. */
    static Tracing ofGlobal() {
        return new OpenTelemetryTracing(HAS_GET_OR_NOOP ? GlobalOpenTelemetry::getOrNoop : GlobalOpenTelemetry::get);
    }

    @Override
    Active sending(String topic, OptionalInt batchSize) {
        SpanBuilder builder = builder("send", topic).setSpanKind(SpanKind.PRODUCER);
        batchSize.ifPresent(count -> builder.setAttribute("messaging.batch.message_count", count));
        Span span = builder.startSpan();
        return new ActiveSpan(span, span.makeCurrent());
    }

    @Override
    Active processing(String topic, String channel, Message message) {
        Context producer = PROPAGATOR.extract(Context.root(), message, HEADERS);
        Span span = builder("process", topic)
                .setSpanKind(SpanKind.CONSUMER)
                .setParent(producer)
                .addLink(Span.fromContext(producer).getSpanContext())
                .setAttribute("messaging.consumer.group.name", channel)
                .setAttribute("messaging.message.id", message.id())
                .startSpan();
        return new ActiveSpan(span, span.makeCurrent());
    }

    private SpanBuilder builder(String operation, String topic) {
        return telemetry.get().getTracer("nsquorum")
                .spanBuilder(operation + " " + topic)
                .setAttribute("messaging.system", "nsquorum")
                .setAttribute("messaging.operation.name", operation)
                .setAttribute("messaging.operation.type", operation)
                .setAttribute("messaging.destination.name", topic);
    }

    private record ActiveSpan(Span span, Scope scope) implements Active {
        @Override
        public Map<String, String> headers() {
            Map<String, String> headers = new HashMap<>();
            Context context = Context.root().with(span);
            PROPAGATOR.inject(context, headers, (all, name, value) -> all.put("X-NSQ-" + name, value));
            headers.values().removeIf(value -> value.length() > VALUE_LENGTH_MAX);
            return headers;
        }

        @Override
        public void server(Node node) {
            span.setAttribute("server.address", node.host().replaceAll("[\\[\\]]", ""));
            span.setAttribute("server.port", node.port());
        }

        @Override
        public void fail(Throwable error, String type) {
            span.recordException(error).setStatus(StatusCode.ERROR).setAttribute("error.type", type);
        }

        @Override
        public void end() {
            scope.close();
            span.end();
        }
    }
}
