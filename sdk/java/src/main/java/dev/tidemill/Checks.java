package dev.tidemill;

/** Validates arguments. */
final class Checks {
  private Checks() {}

  static long range(String name, long value, long min, long max) {
    if (value < min || value > max) {
      throw new IllegalArgumentException(
          "invalid " + name + " " + value + ": expected " + min + " to " + max);
    }
    return value;
  }

  static String notEmpty(String name, String value) {
    if (value == null || value.isEmpty()) {
      throw new IllegalArgumentException(name + " must not be null or empty");
    }
    return value;
  }
}
