package conformance;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.util.HashMap;
import java.util.Map;

/** A JSON object in which null and absent fields mean the same. */
record Arguments(JsonObject fields) {
  static Arguments parse(String json) {
    return new Arguments(JsonParser.parseString(json).getAsJsonObject());
  }

  boolean has(String name) {
    return fields.has(name) && !fields.get(name).isJsonNull();
  }

  String text(String name) {
    return has(name) ? fields.get(name).getAsString() : null;
  }

  String[] texts(String name) {
    var items = fields.getAsJsonArray(name).asList();
    return items.stream().map(JsonElement::getAsString).toArray(String[]::new);
  }

  Map<String, String> map(String name) {
    var values = new HashMap<String, String>();
    if (has(name)) {
      fields.getAsJsonObject(name).asMap().forEach((k, v) -> values.put(k, v.getAsString()));
    }
    return values;
  }

  int number(String name, int fallback) {
    return has(name) ? fields.get(name).getAsInt() : fallback;
  }

  boolean flag(String name) {
    return has(name) && fields.get(name).getAsBoolean();
  }
}
