package dev.tidemill;

/** A point in time on the monotonic clock. */
record Deadline(long nanos) {
  static Deadline in(long millis) {
    return new Deadline(System.nanoTime()).plus(millis);
  }

  Deadline plus(long millis) {
    return new Deadline(nanos + millis * 1_000_000);
  }

  boolean passed() {
    return System.nanoTime() - nanos >= 0;
  }

  long remainingMillis() {
    return (nanos - System.nanoTime()) / 1_000_000;
  }
}
