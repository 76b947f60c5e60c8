package nsquorum;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import java.util.Optional;
import java.util.OptionalInt;

/** A node's answer to a publish that is stored. */
record Receipt(Optional<String> id, OptionalInt duplicates) {
    static Receipt read(Response response) {
        JsonObject answer = response.json();
        // The only field that every confirmation has.
        if (!answer.has("once")) {
            throw new IllegalArgumentException("the body is no confirmation");
        }
        return new Receipt(
                Optional.ofNullable(answer.get("id")).map(JsonElement::getAsString),
                answer.has("duplicates") ? OptionalInt.of(answer.get("duplicates").getAsInt()) : OptionalInt.empty());
    }
}
