import io.opentelemetry.api.GlobalOpenTelemetry;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.sdk.OpenTelemetrySdk;
import io.opentelemetry.sdk.testing.exporter.InMemorySpanExporter;
import io.opentelemetry.sdk.trace.SdkTracerProvider;
import io.opentelemetry.sdk.trace.data.SpanData;
import io.opentelemetry.sdk.trace.export.SimpleSpanProcessor;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import nsquorum.Message;
import nsquorum.Refused;
import nsquorum.Unavailable;

/** The driver with OpenTelemetry's SDK. */
class TracedDriver extends Driver {
    private static final InMemorySpanExporter EXPORTER = InMemorySpanExporter.create();

    public static void main(String[] arguments) {
        var provider = SdkTracerProvider.builder().addSpanProcessor(SimpleSpanProcessor.create(EXPORTER)).build();
        OpenTelemetrySdk.builder().setTracerProvider(provider).buildAndRegisterGlobal();
        new TracedDriver().serve();
    }

    @Override
    void carryOut(String what, Command command, Map<String, Object> answer) throws Refused, Unavailable {
        if (what.equals("spans")) {
            answer.put("spans", EXPORTER.getFinishedSpanItems().stream().map(TracedDriver::fields).toList());
        } else {
            super.carryOut(what, command, answer);
        }
    }

    @Override
    void handle(String worker, Message message) throws Exception {
        GlobalOpenTelemetry.getTracer("driver").spanBuilder("book").startSpan().end();
        super.handle(worker, message);
    }

    private static Map<String, Object> fields(SpanData span) {
        Map<String, Object> attributes = new HashMap<>();
        span.getAttributes().forEach((key, value) -> attributes.put(key.getKey(), value));
        return Map.of(
                "name", span.getName(),
                "kind", span.getKind().name().toLowerCase(Locale.ROOT),
                "attributes", attributes,
                "links", span.getLinks().stream().map(link -> link.getSpanContext().getSpanId()).toList(),
                "trace", span.getTraceId(),
                "id", span.getSpanId(),
                "parent", span.getParentSpanId(),
                "has_failed", span.getStatus().getStatusCode() == StatusCode.ERROR);
    }
}
