package dev.tidemill;

/** A point in time on the monotonic clock. */
record Deadline(long nanos) implements Comparable<Deadline> {
  static Deadline in(long millis) {
    return new Deadline(System.nanoTime()).plus(millis);
  }

  /** Returns the earlier one, where null means never. */
  static Deadline earlier(Deadline one, Deadline other) {
    return one == null || other != null && other.compareTo(one) < 0 ? other : one;
  }

  @Override
  public int compareTo(Deadline other) {
    return Long.signum(nanos - other.nanos);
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
