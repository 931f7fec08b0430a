package conformance;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.util.HashMap;
import java.util.Map;
import java.util.OptionalLong;
import java.util.function.Consumer;
import java.util.function.IntConsumer;
import java.util.function.LongConsumer;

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

  /** Returns no numbers if the field is absent. */
  int[] numbers(String name) {
    return has(name)
        ? fields.getAsJsonArray(name).asList().stream().mapToInt(JsonElement::getAsInt).toArray()
        : new int[0];
  }

  /** Returns one item of a list of numbers, unless it is null or absent. */
  OptionalLong item(String name, int index) {
    var items = fields.getAsJsonArray(name);
    return index < items.size() && !items.get(index).isJsonNull()
        ? OptionalLong.of(items.get(index).getAsLong())
        : OptionalLong.empty();
  }

  void ifText(String name, Consumer<String> action) {
    if (has(name)) {
      action.accept(text(name));
    }
  }

  void ifNumber(String name, IntConsumer action) {
    ifText(name, text -> action.accept(Integer.parseInt(text)));
  }

  void ifLong(String name, LongConsumer action) {
    ifText(name, text -> action.accept(Long.parseLong(text)));
  }

  void ifFlag(String name, Runnable action) {
    if (flag(name)) {
      action.run();
    }
  }

  boolean flag(String name) {
    return has(name) && fields.get(name).getAsBoolean();
  }
}
