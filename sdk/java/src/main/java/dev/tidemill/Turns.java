package dev.tidemill;

import java.util.List;
import java.util.function.BooleanSupplier;
import tidemill.v1.GivenUpInput;

/** What a busy assignment does: a turn of handler calls, or an attempt at a dead letter. */
final class Turns {
  private static final long TURN_MS = 100;
  private static final int FAILURES_BEFORE_BACK_OFF = 5;

  /** The turns that wait for a commit before their call. The monitor guards it. */
  int awaitingCommit;

  private final Signal signal;
  private final Calls calls;
  private final Updates updates;
  private final StreamState stream;

  Turns(Signal signal, Calls calls, Updates updates, StreamState stream) {
    this.signal = signal;
    this.calls = calls;
    this.updates = updates;
    this.stream = stream;
  }

  /** Handles one delivery or one list, or less. The caller must not hold the monitor. */
  void run(Assignment assignment) {
    if (!mayCall(assignment)) {
      return;
    }
    try {
      if (assignment.starting) {
        chooseStart(assignment);
      } else if (calls.batchSize == 0) {
        handleDelivery(assignment);
      } else {
        handleList(assignment);
      }
    } finally {
      assignment.advance();
    }
  }

  /** Tries once to make the first record a dead letter. The caller must not hold the monitor. */
  void writeDeadLetter(Assignment assignment) {
    Retry retry = assignment.retry;
    Received record = assignment.backlog.first();
    TidemillException error = null;
    if (calls.transforms()) {
      assignment.passAs(calls.deadLetters.letter(record, retry));
    } else {
      error = calls.deadLetters.write(record, retry);
    }
    if (error == null) {
      assignment.retry = null;
      processed(assignment, 1);
    } else {
      report(assignment, Texts.error(error), retry.position);
      scheduleRetry(assignment, error.retryAfter().toMillis());
    }
  }

  private boolean mayCall(Assignment assignment) {
    return assignment.active() && !signal.stopped();
  }

  private void chooseStart(Assignment assignment) {
    long start = calls.start(assignment.source, assignment.start());
    assignment.starting = false;
    if (start != assignment.start()) {
      assignment.seek = start;
    }
  }

  private void handleDelivery(Assignment assignment) {
    Backlog backlog = assignment.backlog;
    // With this end, one reading of the clock for each record also covers the confirmation.
    Deadline end = Deadline.earlier(Deadline.in(TURN_MS), stream.sureUntil);
    if (backlog.size() == 0) {
      backlog.open(calls.notices::gap);
      GivenUpInput letter = backlog.pendingLetter();
      if (letter != null) {
        assignment.passAs(letter);
      }
    }
    Received record = backlog.first();
    if (!stream.sure()) {
      return;
    }
    while (record != null && mayCall(assignment) && handle(assignment, record)) {
      record = backlog.first();
      if (end.passed() || assignment.outputs.full()) {
        return;
      }
    }
  }

  private void handleList(Assignment assignment) {
    Backlog backlog = assignment.backlog;
    assignment.listDue = null;
    backlog.fill(1, calls.notices::gap);
    Received first = backlog.first();
    if (first == null) {
      return;
    }
    boolean alone = first.position() < assignment.singlesUntil;
    if (!alone) {
      backlog.fill(calls.batchSize, calls.notices::gap);
      Deadline due = backlog.firstArrived().plus(calls.batchWaitMs);
      if (backlog.size() < calls.batchSize && !due.passed() && !backlog.isolated()) {
        assignment.listDue = due;
        return;
      }
    }
    if (!mayCall(assignment) || !stream.sure()) {
      return;
    } else if (alone || backlog.size() == 1) {
      assignment.singlesUntil = Math.max(assignment.singlesUntil, first.position() + 1);
      handle(assignment, first);
    } else {
      handleSeveral(assignment, backlog.list());
    }
  }

  private void handleSeveral(Assignment assignment, List<Received> records) {
    if (calls.atMostOnce) {
      handleAfterCommit(assignment, records);
      return;
    }
    Throwable failure =
        calls.cancelOnLoss ? callUntilLost(assignment, records) : calls.call(assignment, records);
    if (cancelled(assignment)) {
      return;
    } else if (failure == null) {
      processed(assignment, records.size());
    } else {
      Calls.logFailedList(records, failure);
      report(assignment, Texts.error(failure), -1);
      assignment.singlesUntil = records.getLast().position() + 1;
    }
  }

  /** Returns whether the record is processed. */
  private boolean handle(Assignment assignment, Received record) {
    if (calls.atMostOnce) {
      handleAfterCommit(assignment, List.of(record));
      return true;
    } else if (assignment.retry != null && resumesDeadLetter(assignment, record)) {
      assignment.deadLetterDue = true;
      return false;
    }
    Throwable failure =
        calls.cancelOnLoss
            ? callUntilLost(assignment, List.of(record))
            : calls.call(assignment, record);
    if (cancelled(assignment) || failure != null && !skips(assignment, record, failure)) {
      return false;
    } else if (failure == null && assignment.retry != null) {
      // The cause was temporary, so the rest of a failed list is a list again.
      assignment.singlesUntil = 0;
    }
    if (failure == null && calls.transforms()) {
      assignment.passWithOutputs(record.position());
    }
    assignment.retry = null;
    processed(assignment, 1);
    return true;
  }

  /** Makes a call that the loss of its assignment interrupts. That never reaches a callback. */
  private Throwable callUntilLost(Assignment assignment, List<Received> records) {
    if (!assignment.call.begin()) {
      return null;
    }
    try {
      return calls.call(assignment, records);
    } finally {
      assignment.call.end();
    }
  }

  /** Returns whether the result of the last call must be ignored. */
  private boolean cancelled(Assignment assignment) {
    return signal.cancelled() || calls.cancelOnLoss && assignment.ended;
  }

  private static boolean resumesDeadLetter(Assignment assignment, Received record) {
    Retry retry = assignment.retry;
    if (retry.position == record.position()) {
      return retry.givenUp;
    } else if (retry.givenUp && retry.position != assignment.lastDeadLetter) {
      DeadLetters.logGone(assignment.source, retry.position);
    }
    // The record was removed, or given up by the broker, during a back-off or pause.
    assignment.retry = null;
    return false;
  }

  /** Acts on a failure, and returns whether the error callback skips the record. */
  private boolean skips(Assignment assignment, Received record, Throwable failure) {
    if (assignment.retry == null) {
      assignment.retry = new Retry(record.position());
    }
    Retry retry = assignment.retry;
    boolean skipped = false;
    boolean failing = false;
    try {
      skipped = calls.skips(record, failure, retry);
      if (retry.givenUp) {
        assignment.deadLetterDue = true;
      } else if (!skipped) {
        failing = true;
        scheduleRetry(assignment, 0);
      }
      return skipped;
    } finally {
      reportCall(assignment, retry, failing, !skipped && !retry.givenUp);
    }
  }

  /** Reports a failed call for one record. It counts if the broker may have to give that up. */
  private void reportCall(Assignment assignment, Retry retry, boolean failing, boolean counts) {
    Threads.runLocked(
        signal,
        () -> {
          assignment.failed(retry.error, failing ? retry.position : -1);
          if (counts) {
            assignment.callFailed(retry.position);
          }
        });
  }

  private void handleAfterCommit(Assignment assignment, List<Received> records) {
    if (!Threads.locked(signal, () -> commit(assignment, records.size()))) {
      return;
    }
    Throwable failure = calls.call(assignment, records);
    if (failure != null && !signal.cancelled()) {
      Received first = records.getFirst();
      report(assignment, Texts.error(failure), -1);
      calls.skips(first, failure, new Retry(first.position()));
    }
  }

  /**
   * Commits the first records, also through a resumption. Returns whether their call may start. The
   * caller holds the monitor.
   */
  private boolean commit(Assignment assignment, int records) {
    processed(assignment, records);
    long end = assignment.processed;
    BooleanSupplier committed = () -> assignment.committed >= end && stream.sure();
    awaitingCommit++;
    updates.hurry(true);
    signal.await(
        Signal.FOREVER_MS,
        () -> committed.getAsBoolean() || assignment.ended || signal.cancelled());
    awaitingCommit--;
    return committed.getAsBoolean() && !signal.cancelled();
  }

  private static void processed(Assignment assignment, int records) {
    assignment.backlog.remove(records);
    assignment.advance();
  }

  private void scheduleRetry(Assignment assignment, long minDelayMs) {
    assignment.retryAt = Deadline.in(Math.max(minDelayMs, assignment.retry.backoff.next()));
    // The partitions that wait for this record could fill the window, so that it never returned.
    assignment.backOff = assignment.retry.failures >= FAILURES_BEFORE_BACK_OFF;
  }

  private void report(Assignment assignment, String error, long retryPosition) {
    Threads.runLocked(signal, () -> assignment.failed(error, retryPosition));
  }
}
