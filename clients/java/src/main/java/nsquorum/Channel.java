package nsquorum;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.function.BooleanSupplier;

/** The requests of a worker. */
final class Channel {
    static final int ITEMS_MAX = 100;
    // A stop waits for the poll's answer, because messages on their way to a closed connection would lose an attempt.
    private static final long POLL_MS = 2000;
    private static final long SETTLE_TIMEOUT_MS = 60_000;
    private static final long LAST_REPORT_TIMEOUT_MS = 1000;
    private static final String ADVISED_LIMIT = "max_attempts=30";

    /** {@code cutToMs} is what a limit has left of the item's delay or lease, if the node has cut it. */
    private record ItemResult(boolean isDone, OptionalLong cutToMs) {}

    private final Cluster cluster;
    private final WorkerSettings settings;
    private final Contact contact;
    private final Pace pace;
    private final String topic;
    private final long pollMs;
    // Not the client's budget, because failing publishes must not cost a lease.
    private final Budget budget = new Budget();
    private volatile boolean takesResultsWithPolls;

    Channel(Cluster cluster, WorkerSettings settings, Contact contact, Pace pace) {
        this.cluster = cluster;
        this.settings = settings;
        this.contact = contact;
        this.pace = pace;
        this.topic = settings.topic();
        // A lease counts from its poll's request, so the wait must leave most of the lease.
        this.pollMs = Math.min(POLL_MS, Lease.periodMs(settings.leaseMs()));
    }

    /** Outlasts any outage, until the worker stops. */
    List<Delivery> receive(int count, BooleanSupplier isStopping) {
        var request = new Request("/receive", receiveQuery(count), Map.of(), new byte[0], pollMs);
        var call = new Call(cluster, budget, contact, Time.NEVER, isStopping);
        try {
            return call.ask(request, response -> readDeliveries(LongBodies.parse(response.body()), call));
        } catch (Unavailable stopped) {
            return List.of();
        } catch (Refused refusal) {
            throw new Refused(refusal.code(), refusal.detail() + advice(refusal.code()));
        }
    }

    /** False from a failed poll with results until the next answered poll. Meanwhile results travel alone. */
    boolean takesResultsWithPolls() {
        return takesResultsWithPolls;
    }

    /**
     * Settles, and takes messages without waiting for any. Returns nothing after a failure: then {@link #settle} must
     * follow, so that no result depends on a poll.
     */
    Optional<List<Delivery>> settleAndReceive(List<Settlement> settlements, int count) {
        var request = Request.post("/receive", receiveQuery(count), body(items(settlements)));
        Call call = within(SETTLE_TIMEOUT_MS);
        try {
            return Optional.of(call.askOnce(request, response -> {
                JsonObject answer = LongBodies.parse(response.body());
                warnOfResults(settlements, readResults(answer, settlements.size()));
                pace.noteRoundTrip(call.roundTripNs());
                return readDeliveries(answer, call);
            }));
        } catch (QueueException error) {
            takesResultsWithPolls = false;
            return Optional.empty();
        }
    }

    private Map<String, String> receiveQuery(int count) {
        return Map.of(
                "topic", topic,
                "channel", settings.channel(),
                "count", Integer.toString(count),
                "wait", pollMs + "ms",
                "lease", settings.leaseMs() + "ms",
                "client_id", settings.clientId());
    }

    private String advice(String code) {
        String command = "nsquorum channel set " + topic + " " + settings.channel();
        return switch (code) {
            case "HTTP_RECEIVE_OFF" -> ". If workers should read this channel, run: " + command + " http_receive=on";
            case "CHANNEL_NOT_FOUND", "TOPIC_NOT_FOUND" ->
                ". The name may be misspelt. If it is right, run: " + command + " " + ADVISED_LIMIT;
            case "MISSING_RIGHT", "ROLE_TOO_LOW", "AUTH_REQUIRED", "NOT_IN_CLIENT_NETWORKS", "UNKNOWN_TOKEN" ->
                ". Use a token from: nsquorum token new NAME --consume " + topic + "/" + settings.channel();
            default -> "";
        };
    }

    private List<Delivery> readDeliveries(JsonObject answer, Call call) {
        // The leases may have run since the request, while the answer waited for the network or a paused JVM.
        Moment leasedAt = call.lastTriedAt();
        List<Delivery> deliveries = new ArrayList<>();
        for (JsonElement element : answer.getAsJsonArray("messages")) {
            deliveries.add(Delivery.read(element.getAsJsonObject(), call.lastTried(), leasedAt, settings.leaseMs()));
        }
        takesResultsWithPolls = true;
        if (!deliveries.isEmpty()) {
            pace.noteAllowed(answer.has("prefetch") && answer.get("prefetch").getAsBoolean());
        }
        return deliveries;
    }

    void extend(List<Lease> leases) {
        Moment askedAt = Moment.now();
        var items = new JsonArray();
        for (Lease lease : leases) {
            lease.noteAsked(askedAt.monotonicMs());
            var item = new JsonObject();
            item.addProperty("receipt", lease.receipt());
            item.addProperty("action", "extend");
            item.addProperty("lease", settings.leaseMs() + "ms");
            items.add(item);
        }
        try {
            List<ItemResult> results = post(within(Lease.periodMs(settings.leaseMs())), items);
            for (int place = 0; place < results.size(); place++) {
                ItemResult result = results.get(place);
                long grantedMs = result.isDone() ? result.cutToMs().orElse(settings.leaseMs()) : 0;
                leases.get(place).noteGranted(askedAt, grantedMs);
            }
        } catch (QueueException error) {
            Log.warning("cannot extend leases of %s/%s: %s", topic, settings.channel(), error.getMessage());
        }
    }

    void settle(List<Settlement> settlements) {
        try {
            Call call = within(SETTLE_TIMEOUT_MS);
            warnOfResults(settlements, post(call, items(settlements)));
            pace.noteRoundTrip(call.roundTripNs());
        } catch (QueueException error) {
            Settlement first = settlements.get(0);
            if (error instanceof Refused && settlements.size() > 1) {
                // One invalid item refuses the whole request.
                settlements.forEach(settlement -> settle(List.of(settlement)));
            } else if (error instanceof Refused && first.action() == Settlement.Action.BURY) {
                // A channel without max_attempts refuses that.
                Log.error(error, "cannot bury message %s of %s, so it is retried", first.messageId(), topic);
                settle(List.of(new Settlement(first.job(), Settlement.Action.RETRY, first.cause())));
            } else {
                Log.error(error, "cannot settle %d messages of %s, which may repeat", settlements.size(), topic);
            }
        }
    }

    /** A stopping worker has no later request that could report its unanswered polls. */
    void reportUnansweredPolls() {
        if (!contact.hasUnansweredPolls()) {
            return;
        }
        try {
            within(LAST_REPORT_TIMEOUT_MS).askOnce(settleRequest(new JsonArray()), Response::json);
        } catch (QueueException error) {
            Log.warning("cannot report unanswered polls of %s, so any messages of theirs wait for one lease: %s",
                    topic, error.getMessage());
        }
    }

    private void warnOfResults(List<Settlement> settlements, List<ItemResult> results) {
        for (int place = 0; place < results.size(); place++) {
            Settlement settlement = settlements.get(place);
            ItemResult result = results.get(place);
            if (!result.isDone()) {
                Log.warning("%s of message %s of %s found no lease",
                        settlement.action(), settlement.messageId(), topic);
            } else if (result.cutToMs().isPresent()) {
                double askedSeconds = settlement.delayMs().orElse(0) / 1000.0;
                double grantedSeconds = result.cutToMs().getAsLong() / 1000.0;
                Log.warning("the node has cut the delay of message %s of %s from %s s to %s s: "
                        + "the node's --max-req-timeout or the topic's max_defer sets that limit",
                        settlement.messageId(), topic, askedSeconds, grantedSeconds);
            }
        }
    }

    private JsonArray items(List<Settlement> settlements) {
        var items = new JsonArray();
        settlements.forEach(settlement -> items.add(settlement.item(settings.hasTypedReasons())));
        return items;
    }

    private static byte[] body(JsonArray items) {
        var body = new JsonObject();
        body.add("items", items);
        return body.toString().getBytes(StandardCharsets.UTF_8);
    }

    private Request settleRequest(JsonArray items) {
        return Request.post("/settle", Map.of("topic", topic, "channel", settings.channel()), body(items));
    }

    private Call within(long timeoutMs) {
        return Call.within(timeoutMs, cluster, budget, contact);
    }

    private List<ItemResult> post(Call call, JsonArray items) {
        return call.ask(settleRequest(items), response -> readResults(response.json(), items.size()));
    }

    private static List<ItemResult> readResults(JsonObject answer, int count) {
        List<ItemResult> results = new ArrayList<>();
        for (int place = 0; place < count; place++) {
            boolean isDone = answer.getAsJsonArray("results").get(place).getAsString().equals("done");
            results.add(new ItemResult(isDone, OptionalLong.empty()));
        }
        if (answer.has("cut")) {
            for (JsonElement element : answer.getAsJsonArray("cut")) {
                JsonObject cut = element.getAsJsonObject();
                long cutToMs = (long) (cut.get("seconds").getAsDouble() * 1000);
                results.set(cut.get("item").getAsInt(), new ItemResult(true, OptionalLong.of(cutToMs)));
            }
        }
        return results;
    }
}
