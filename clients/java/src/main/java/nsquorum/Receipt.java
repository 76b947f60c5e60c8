package nsquorum;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import java.util.Optional;
import java.util.OptionalInt;

/** A node's answer to a publish that is stored. {@code isOnce} says that the node has checked the call's id. */
record Receipt(Optional<String> id, OptionalInt duplicates, boolean isOnce) {
    static Receipt read(Response response) {
        JsonObject answer = response.json();
        return new Receipt(
                Optional.ofNullable(answer.get("id")).map(JsonElement::getAsString),
                answer.has("duplicates") ? OptionalInt.of(answer.get("duplicates").getAsInt()) : OptionalInt.empty(),
                answer.get("once").getAsBoolean());
    }
}
