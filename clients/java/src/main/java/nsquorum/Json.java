package nsquorum;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;
import com.google.gson.Strictness;
import java.util.List;
import java.util.Optional;
import java.util.function.Predicate;

/** The fields of an answer. A missing or wrong one throws, whereas Gson would convert between types. */
record Json(JsonObject object) {
    private static final Gson STRICT = new GsonBuilder().setStrictness(Strictness.STRICT).create();

    static Json parse(String text) {
        return new Json(STRICT.fromJson(text, JsonElement.class).getAsJsonObject());
    }

    String text(String name) {
        return checked(object.get(name), JsonPrimitive::isString).getAsString();
    }

    Optional<String> optionalText(String name) {
        return object.has(name) ? Optional.of(text(name)) : Optional.empty();
    }

    double number(String name) {
        return checked(object.get(name), JsonPrimitive::isNumber).getAsDouble();
    }

    int count(String name) {
        return Integer.parseUnsignedInt(checked(object.get(name), JsonPrimitive::isNumber).getAsString());
    }

    /** A node leaves out what is false. */
    boolean isTrue(String name) {
        return object.has(name) && checked(object.get(name), JsonPrimitive::isBoolean).getAsBoolean();
    }

    /** A node leaves out some lists if they are empty. */
    List<Json> objects(String name) {
        List<JsonElement> elements = object.has(name) ? object.getAsJsonArray(name).asList() : List.of();
        return elements.stream().map(element -> new Json(element.getAsJsonObject())).toList();
    }

    List<String> texts(String name, int count) {
        List<JsonElement> elements = object.getAsJsonArray(name).asList();
        if (elements.size() != count) {
            throw new IllegalArgumentException(name + " has the wrong length");
        }
        return elements.stream().map(element -> checked(element, JsonPrimitive::isString).getAsString()).toList();
    }

    private static JsonPrimitive checked(JsonElement element, Predicate<JsonPrimitive> hasType) {
        if (element instanceof JsonPrimitive value && hasType.test(value)) {
            return value;
        }
        throw new IllegalArgumentException("a value is missing or has the wrong type");
    }
}
