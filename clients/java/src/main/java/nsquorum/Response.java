package nsquorum;

import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.net.InetAddress;
import java.util.Map;

/** The names of {@code headers} are in lower case. {@code address} is the one that has answered. */
record Response(int status, Map<String, String> headers, String body, boolean keepsConnection, InetAddress address) {
    /** A proxy's own answer, whatever its status, does not say what the node behind it has done. */
    boolean isFromNode() {
        return headers.containsKey("x-nsq-content-type");
    }

    boolean isLedElsewhere() {
        return "true".equals(headers.get("x-nsq-not-leader"));
    }

    JsonObject json() {
        return JsonParser.parseString(body).getAsJsonObject();
    }
}
