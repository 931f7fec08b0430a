package dev.tidemill;

import java.util.Set;

/** Decides whether a subscription opens another stream after an error, and how soon. */
final class Reopening {
  private static final Set<String> MISSING = Set.of("UNKNOWN_TOPIC", "UNKNOWN_QUEUE");
  private static final long REMINDER_MS = 10_000;

  private final boolean waitForCreation;
  private final Tally tally;
  private final Backoff backoff = new Backoff();
  private Deadline nextReminder = Deadline.in(0);

  Reopening(boolean waitForCreation, Tally tally) {
    this.tally = tally;
    this.waitForCreation = waitForCreation;
  }

  boolean allowedAfter(TidemillException error) {
    return error.retryable() || awaitsCreation(error);
  }

  /** Returns whether the error names a missing topic or queue that the subscription waits for. */
  boolean awaitsCreation(TidemillException error) {
    return waitForCreation && MISSING.contains(error.code());
  }

  /** Counts the stream that is opened after the wait for this error. */
  void countReconnect(TidemillException error) {
    if (!error.renewal()) {
      tally.reconnects.increment();
    }
  }

  /** Returns the delay before the next request, after this error of the last one. */
  long delayMs(TidemillException error) {
    if (error.renewal()) {
      return 0;
    } else if (!awaitsCreation(error)) {
      return backoff.after(error);
    }
    if (nextReminder.passed()) {
      nextReminder = Deadline.in(REMINDER_MS);
      Log.warn("waiting for a topic or queue to be created: " + error.getMessage());
    }
    return Math.min(backoff.next(), nextReminder.remainingMillis() + 1);
  }

  void reset() {
    backoff.reset();
  }
}
