package dev.tidemill;

import java.util.List;
import tidemill.v1.FailedRecord;
import tidemill.v1.GivenUpInput;
import tidemill.v1.PartitionAction;
import tidemill.v1.PartitionAssignment;
import tidemill.v1.PartitionDelivery;
import tidemill.v1.PartitionUpdate;
import tidemill.v1.RefusedOutput;
import tidemill.v1.ResumedAssignment;

/**
 * One period in which a consumer reads a partition. The consumer's monitor guards its fields,
 * except that those of a turn belong to that turn while the assignment is busy.
 *
 * <p>Its own monitor makes keeping outputs and advancing the progress one step. Only the turn and
 * the holder of the consumer's monitor take it, so neither can wait behind a third thread.
 */
final class Assignment {
  final long id;
  final TopicPartition source;
  final Outputs outputs = new Outputs();
  private final PartitionAssignment assigned;

  // The state of the turns.
  Backlog backlog;
  Retry retry;
  // The records before this position were in a list that failed, and are passed one by one.
  long singlesUntil;
  // When the next call or dead letter is due after a failure, or null.
  Deadline retryAt;
  // When the decoded records are passed even if they do not fill a list, or null.
  Deadline listDue;
  boolean backOff;
  boolean deadLetterDue;
  // Whether the program has yet to choose the start.
  boolean starting;
  // The start that it has chosen and the broker does not know yet, or -1.
  long seek = -1;
  private RefusedOutput refused;
  // Only the turn writes it, and the stream's thread reads it at any time.
  volatile long processed = -1;
  // The position of the last record that the broker has made a dead letter.
  volatile long lastDeadLetter = -1;

  volatile boolean paused;
  volatile boolean revoked;
  volatile boolean ended;
  boolean busy;
  boolean queued;
  Deadline timer;
  // The action with which the broker was told to stop delivering, or null while it delivers.
  PartitionAction held;
  long rewinds;
  long committed;
  // Calls use it only with cancelOnLoss.
  final Cancellation call = new Cancellation();

  // It gets the deliveries. While a turn outlives its stream, that turn keeps the earlier backlog.
  private volatile Backlog incoming;
  private long start;
  private long received;
  private long reported = -1;
  private int failures;
  private String error;
  private long failingAt = -1;
  private FailedRecord.Builder failed;

  Assignment(PartitionAssignment assigned) {
    this.assigned = assigned;
    id = assigned.getId();
    source = new TopicPartition(assigned.getTopic(), assigned.getPartition());
    committed = assigned.getOffset();
    start = assigned.getOffset();
    refused = assigned.hasRefused() ? assigned.getRefused() : null;
    backlog = new Backlog(source);
    incoming = backlog;
  }

  /** Returns whether a further call may start. */
  boolean active() {
    return !paused && !revoked && !ended && backlog == incoming;
  }

  /** Returns whether it has a running handler, or progress that is not committed. */
  boolean unfinished() {
    return busy || processed > committed;
  }

  boolean released() {
    return held == PartitionAction.PARTITION_ACTION_RELEASE;
  }

  void receive(PartitionDelivery delivery) {
    received = Math.max(received, delivery.getNextOffset());
    incoming.add(delivery);
  }

  /** Forgets the records, and what the broker was told. A resumed stream starts without both. */
  void streamEnded() {
    if (held == PartitionAction.PARTITION_ACTION_BACK_OFF) {
      backOff = true;
    }
    held = null;
    rewinds = 0;
    reported = -1;
    incoming = new Backlog(source);
    if (!busy) {
      changeBacklog();
    }
  }

  /** Between turns: continues with the current stream's records, after the processed ones. */
  void changeBacklog() {
    if (backlog != incoming) {
      incoming.follow(backlog, processed);
      dropRecords();
      backlog = incoming;
    }
  }

  void dropRecords() {
    backlog.clear();
    listDue = null;
    deadLetterDue = false;
  }

  /** Returns the offset at which it has started. */
  long start() {
    return start;
  }

  /** Continues at the start that the program has chosen, and returns the update that says so. */
  PartitionUpdate takeSeek() {
    start = seek;
    seek = -1;
    processed = start;
    reported = start;
    received = start;
    committed = Math.min(committed, start);
    rewinds++;
    dropRecords();
    return PartitionUpdate.newBuilder().setAssignment(id).setSeek(start).build();
  }

  /** Returns why the broker has refused an output of this record, once, or else null. */
  TidemillException takeRefusal(long position) {
    if (refused == null || refused.getOffset() != position) {
      return null;
    }
    retry = Retry.after(position, Math.max(0, refused.getAttempt() - 1));
    var error = TidemillException.from(refused.getError());
    refused = null;
    return error;
  }

  /** Passes a record, together with the outputs of its call. */
  synchronized void passWithOutputs(long position) {
    outputs.keepStaged(position);
    processed = position + 1;
  }

  /** Passes a record as a dead letter, unless it has been passed already. */
  synchronized void passAs(GivenUpInput letter) {
    if (letter.getOffset() >= processed) {
      outputs.keep(letter);
      processed = letter.getOffset() + 1;
    }
  }

  /** The broker makes a transformation repeat what this covers and the group has not committed. */
  synchronized ResumedAssignment resumed() {
    outputs.clear();
    long position = Math.max(processed, start);
    var resumed = ResumedAssignment.newBuilder().setId(id).setGrant(assigned.getGrant());
    resumed.setProcessed(position).setReceived(Math.max(received, position));
    return resumed.setRevoked(revoked).build();
  }

  /** Takes the progress from the backlog. */
  void advance() {
    long position = backlog.position();
    if (position > processed) {
      processed = position;
    }
  }

  /** Notes a failure for the next update. The position is that of a record to retry, or -1. */
  void failed(String text, long retryPosition) {
    failures++;
    error = text;
    failingAt = retryPosition;
  }

  /** Notes a failed call for one record, which the broker counts in order to give it up. */
  void callFailed(long position) {
    if (failed == null || failed.getOffset() != position) {
      failed = FailedRecord.newBuilder().setOffset(position);
    }
    failed.setCalls(failed.getCalls() + 1);
  }

  boolean unreported() {
    return failures > 0 || processed > reported;
  }

  /** Adds the progress, outputs and failures since the last update to a list of updates. */
  synchronized void takeUpdates(PartitionAction action, List<PartitionUpdate> updates) {
    var update = PartitionUpdate.newBuilder().setAssignment(id);
    List<PartitionUpdate.Builder> parts = outputs.take();
    for (int i = 0; i < parts.size(); i++) {
      if (i > 0) {
        updates.add(update.build());
      }
      update = parts.get(i).setAssignment(id);
    }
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
    if (failed != null) {
      update.setFailed(failed);
      failed = null;
    }
    updates.add(update.setAction(action).build());
  }
}
