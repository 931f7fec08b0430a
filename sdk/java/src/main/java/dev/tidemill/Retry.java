package dev.tidemill;

/** The failures of one record. It outlives the record, which a back-off drops. */
final class Retry {
  final long position;
  final Backoff backoff = new Backoff();

  /** The failed calls of the handler. */
  int attempts;

  /** The failed calls of the handler, and the failed attempts to write the dead letter. */
  long failures;

  /** The text of the handler's last error. */
  String error;

  /** Whether that error was a rejection. */
  boolean rejected;

  /** Whether the handler is not called any more, because the record is to be a dead letter. */
  boolean givenUp;

  Retry(long position) {
    this.position = position;
  }

  /** Continues after the attempts of earlier assignments. */
  static Retry after(long position, int attempts) {
    var retry = new Retry(position);
    retry.attempts = attempts;
    retry.failures = attempts;
    retry.backoff.skip(attempts);
    return retry;
  }
}
