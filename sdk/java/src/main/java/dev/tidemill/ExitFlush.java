package dev.tidemill;

import java.util.Collections;
import java.util.List;
import java.util.Set;
import java.util.WeakHashMap;

/**
 * Gives the records of open clients a short time when the JVM exits. It closes nothing, because
 * other shutdown hooks run at the same time and may still publish.
 */
final class ExitFlush {
  static final long FLUSH_MS = 5000;

  // The class's monitor guards these. An outbox with records is reachable from its lanes' threads.
  private static final Set<Outbox> OPEN = Collections.newSetFromMap(new WeakHashMap<>());
  private static Thread hook;

  private ExitFlush() {}

  static synchronized void add(Outbox outbox) {
    OPEN.add(outbox);
    if (hook == null) {
      hook = new Thread(null, ExitFlush::flush, "tidemill-exit", 0, false);
      unlessExiting(() -> Runtime.getRuntime().addShutdownHook(hook));
    }
  }

  /** The hook goes with the last client, so that a server can unload the library's classes. */
  static synchronized void remove(Outbox outbox) {
    OPEN.remove(outbox);
    if (OPEN.isEmpty() && hook != null) {
      unlessExiting(() -> Runtime.getRuntime().removeShutdownHook(hook));
      hook = null;
    }
  }

  private static synchronized List<Outbox> open() {
    return List.copyOf(OPEN);
  }

  private static void flush() {
    Deadline limit = Deadline.in(FLUSH_MS);
    long unconfirmed = open().stream().mapToLong(outbox -> outbox.unconfirmedAfter(limit)).sum();
    if (unconfirmed > 0) {
      // Logging frameworks stop in their own shutdown hooks, and would drop this.
      System.err.println(
          "tidemill: the program is exiting with an open client, and "
              + unconfirmed
              + (unconfirmed == 1 ? " record was" : " records were")
              + " not confirmed");
    }
  }

  private static void unlessExiting(Runnable change) {
    try {
      change.run();
    } catch (IllegalStateException exiting) {
      // The hooks have started, and their list can no longer change.
    }
  }
}
