package dev.tidemill;

/** A message that a worker holds. The worker's monitor guards its fields. */
final class Lease {
  final Job job;
  int durationMs;
  Deadline expiry;
  Deadline extension;
  boolean extending;
  Thread handler;

  Lease(Job job, int durationMs) {
    this.job = job;
    renew(Deadline.in(0), durationMs);
  }

  void renew(Deadline from, int millis) {
    durationMs = millis;
    expiry = from.plus(millis);
    extension = from.plus(millis / 3);
  }

  String receipt() {
    return job.proto().getReceipt();
  }

  /** Cancels the handler, because another worker may have the message. */
  void lose() {
    if (!job.cancelled()) {
      job.cancel();
      if (handler != null) {
        handler.interrupt();
      }
    }
  }
}
