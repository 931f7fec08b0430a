package dev.tidemill;

import tidemill.v1.PartitionAction;
import tidemill.v1.PartitionUpdate;

/**
 * One period in which a consumer reads a partition. The consumer's monitor guards its fields,
 * except that those of a turn belong to that turn while the assignment is busy.
 */
final class Assignment {
  final long id;
  final TopicPartition source;

  // The state of the turns.
  final Backlog backlog;
  Retry retry;
  // The records before this offset were in a list that failed, and are passed one by one.
  long singlesUntil;
  // When the next call or dead letter is due after a failure, or null.
  Deadline retryAt;
  // When the decoded records are passed even if they do not fill a list, or null.
  Deadline listDue;
  boolean backOff;
  boolean deadLetterDue;
  // Only the turn writes it, and the stream's thread reads it at any time.
  volatile long processed = -1;

  volatile boolean paused;
  volatile boolean revoked;
  volatile boolean ended;
  boolean busy;
  boolean queued;
  Deadline timer;
  // The action with which the broker was told to stop delivering, or null while it delivers.
  PartitionAction held;
  long rewinds;
  long committed = -1;

  private long reported = -1;
  private int failures;
  private String error;
  private long failingAt = -1;

  Assignment(long id, TopicPartition source) {
    this.id = id;
    this.source = source;
    backlog = new Backlog(source);
  }

  /** Returns whether a further call may start. */
  boolean active() {
    return !paused && !revoked && !ended;
  }

  /** Takes the progress from the backlog. */
  void advance() {
    long position = backlog.position();
    if (position > processed) {
      processed = position;
    }
  }

  /** Notes a failure for the next update. The offset is that of a record to retry, or -1. */
  void failed(String text, long retryOffset) {
    failures++;
    error = text;
    failingAt = retryOffset;
  }

  boolean unreported() {
    return failures > 0 || processed > reported;
  }

  /** Returns the progress and failures since the last update. */
  PartitionUpdate.Builder takeUpdate() {
    var update = PartitionUpdate.newBuilder().setAssignment(id);
    reported = processed;
    // Before the first delivery, the broker would refuse any offset.
    if (reported >= 0) {
      update.setProcessed(reported);
    }
    if (failures > 0) {
      update.setFailures(failures).setError(error);
      update.setFailing(failingAt >= 0 && failingAt >= reported);
      failures = 0;
    }
    return update;
  }
}
