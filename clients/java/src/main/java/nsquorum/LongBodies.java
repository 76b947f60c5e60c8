package nsquorum;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import java.util.ArrayList;
import java.util.List;

/** Takes long bodies past Gson, which reads a string character by character, and so doubles their cost. */
final class LongBodies {
    private static final String OPENING = "\"body\":\"";
    // Above the limit for headers, because one of them may have the name "body".
    private static final int CHARS_MIN = 4096;

    private LongBodies() {}

    /** Parses an answer of {@code /receive}. Meanwhile a number stands for each long body that has no escapes. */
    static Json parse(String text) {
        List<String> bodies = new ArrayList<>();
        var rest = new StringBuilder();
        int copied = 0;
        int end = 0;
        for (int at = text.indexOf(OPENING); at >= 0; at = text.indexOf(OPENING, end)) {
            int start = at + OPENING.length();
            end = text.indexOf('"', start);
            String body = text.substring(start, end);
            if (body.length() >= CHARS_MIN && body.indexOf('\\') < 0) {
                rest.append(text, copied, start - 1).append(bodies.size());
                bodies.add(body);
                copied = end + 1;
            }
        }
        Json answer = Json.parse(rest + text.substring(copied));
        for (JsonElement element : answer.object().getAsJsonArray("messages")) {
            JsonObject message = element.getAsJsonObject();
            if (message.getAsJsonPrimitive("body").isNumber()) {
                message.addProperty("body", bodies.get(message.get("body").getAsInt()));
            }
        }
        return answer;
    }
}
