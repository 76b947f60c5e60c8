package nsquorum;

import java.util.Map;
import java.util.Optional;
import java.util.OptionalInt;

/** A node's answer to a publish that is stored. */
record Receipt(Optional<String> id, OptionalInt duplicates, int headerCount) {
    static Receipt read(Response response) {
        if (!response.body().equals("OK")) {
            throw new IllegalArgumentException("the body is not OK");
        }
        Map<String, String> headers = response.headers();
        OptionalInt duplicates = OptionalInt.empty();
        if (headers.containsKey("x-nsq-duplicate")) {
            duplicates = OptionalInt.of(headers.get("x-nsq-duplicate").equals("true") ? 1 : 0);
        }
        if (headers.containsKey("x-nsq-duplicates")) {
            duplicates = OptionalInt.of(Integer.parseInt(headers.get("x-nsq-duplicates")));
        }
        String id = headers.get("x-nsq-id");
        int headerCount = Integer.parseInt(headers.getOrDefault("x-nsq-headers", "0"));
        return new Receipt(Optional.ofNullable(id), duplicates, headerCount);
    }
}
