package dev.tidemill;

import java.util.ArrayList;
import java.util.List;

/** Splits lists to fit the limits of requests. */
final class Lists {
  private Lists() {}

  /** Returns views of consecutive parts, none of which is empty or longer than the size. */
  static <T> List<List<T>> chunks(List<T> items, int size) {
    var chunks = new ArrayList<List<T>>();
    for (int from = 0; from < items.size(); from += size) {
      chunks.add(items.subList(from, Math.min(items.size(), from + size)));
    }
    return chunks;
  }
}
