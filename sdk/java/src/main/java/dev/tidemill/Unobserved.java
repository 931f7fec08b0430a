package dev.tidemill;

import java.util.LinkedHashMap;

/** Counts the failed writes whose results the program has not looked at. */
final class Unobserved {
  // Further errors are counted with the last of these.
  private static final int MAX_CAUSES = 100;

  // By their texts, in the order in which they first occurred.
  private final LinkedHashMap<String, Cause> causes = new LinkedHashMap<>();

  /** An error, and the number of writes that it stands for. */
  static final class Cause {
    private final TidemillException error;
    private long writes;

    private Cause(TidemillException error) {
      this.error = error;
    }
  }

  synchronized void add(Write write, TidemillException error) {
    if (write.counted == null) {
      Cause cause =
          causes.size() < MAX_CAUSES
              ? causes.computeIfAbsent(error.getMessage(), _ -> new Cause(error))
              : causes.getOrDefault(error.getMessage(), causes.lastEntry().getValue());
      cause.writes++;
      write.counted = cause;
    }
  }

  synchronized void remove(Write write) {
    Cause cause = write.counted;
    write.counted = null;
    if (cause != null && --cause.writes == 0) {
      causes.remove(cause.error.getMessage(), cause);
    }
  }

  /** Returns the error that reports all of them, or null if there are none. It forgets them. */
  synchronized TidemillException take() {
    if (causes.isEmpty()) {
      return null;
    }
    long count = causes.values().stream().mapToLong(cause -> cause.writes).sum();
    TidemillException first = causes.firstEntry().getValue().error;
    causes.clear();
    return first.withContext(
        count == 1
            ? "1 write has failed, and nothing has checked its result"
            : count + " writes have failed, and nothing has checked their results; the first");
  }
}
