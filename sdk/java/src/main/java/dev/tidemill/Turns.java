package dev.tidemill;

import java.util.List;

/** What a busy assignment does: a turn of handler calls, or an attempt at a dead letter. */
final class Turns {
  private static final long TURN_MS = 100;
  private static final int FAILURES_BEFORE_BACK_OFF = 5;

  private final Signal signal;
  private final Calls calls;
  private final Updates updates;

  Turns(Signal signal, Calls calls, Updates updates) {
    this.signal = signal;
    this.calls = calls;
    this.updates = updates;
  }

  /** Handles one delivery or one list, or less. The caller must not hold the monitor. */
  void run(Assignment assignment) {
    if (!mayCall(assignment)) {
      return;
    }
    try {
      if (calls.batchSize == 0) {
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
    TidemillException error = calls.deadLetters.write(assignment.backlog.first(), retry);
    if (error == null) {
      assignment.retry = null;
      processed(assignment, 1);
    } else {
      report(assignment, Texts.error(error), retry.offset);
      scheduleRetry(assignment, error.retryAfter().toMillis());
    }
  }

  private boolean mayCall(Assignment assignment) {
    return assignment.active() && !signal.stopped();
  }

  private void handleDelivery(Assignment assignment) {
    Backlog backlog = assignment.backlog;
    Deadline end = Deadline.in(TURN_MS);
    if (backlog.size() == 0) {
      backlog.open(calls.notices::gap);
    }
    Received record = backlog.first();
    while (record != null && mayCall(assignment)) {
      if (handle(assignment, record)) {
        record = backlog.first();
        if (end.passed()) {
          return;
        }
      } else if (calls.retriesFirst && !signal.cancelled()) {
        awaitRetry(assignment);
      } else {
        return;
      }
    }
  }

  /** Keeps the only handler during a backoff, so no other record comes between the attempts. */
  private void awaitRetry(Assignment assignment) {
    signal.await(assignment.retryAt.remainingMillis() + 1, () -> !mayCall(assignment));
  }

  private void handleList(Assignment assignment) {
    Backlog backlog = assignment.backlog;
    assignment.listDue = null;
    backlog.fill(1, calls.notices::gap);
    Received first = backlog.first();
    if (first == null) {
      return;
    }
    boolean alone = first.offset() < assignment.singlesUntil;
    if (!alone) {
      backlog.fill(calls.batchSize, calls.notices::gap);
      Deadline due = backlog.firstArrived().plus(calls.batchWaitMs);
      if (backlog.size() < calls.batchSize && !due.passed()) {
        assignment.listDue = due;
        return;
      }
    }
    if (!mayCall(assignment)) {
      return;
    } else if (alone || backlog.size() == 1) {
      assignment.singlesUntil = Math.max(assignment.singlesUntil, first.offset() + 1);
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
    Exception failure = calls.call(records);
    if (signal.cancelled()) {
      return;
    } else if (failure == null) {
      processed(assignment, records.size());
    } else {
      Calls.logFailedList(records, failure);
      report(assignment, Texts.error(failure), -1);
      assignment.singlesUntil = records.get(records.size() - 1).offset() + 1;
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
    Exception failure = calls.call(record);
    if (signal.cancelled() || failure != null && !skips(assignment, record, failure)) {
      return false;
    }
    assignment.retry = null;
    processed(assignment, 1);
    return true;
  }

  private static boolean resumesDeadLetter(Assignment assignment, Received record) {
    Retry retry = assignment.retry;
    if (retry.offset == record.offset()) {
      return retry.givenUp;
    } else if (retry.givenUp) {
      DeadLetters.logGone(assignment.source, retry.offset);
    }
    // The record was removed during a back-off or pause.
    assignment.retry = null;
    return false;
  }

  /** Acts on a failure, and returns whether the error callback skips the record. */
  private boolean skips(Assignment assignment, Received record, Exception failure) {
    if (assignment.retry == null) {
      assignment.retry = new Retry(record.offset());
    }
    boolean failing = false;
    try {
      if (calls.skips(record, failure, assignment.retry)) {
        return true;
      } else if (assignment.retry.givenUp) {
        assignment.deadLetterDue = true;
      } else {
        failing = true;
        scheduleRetry(assignment, 0);
      }
      return false;
    } finally {
      report(assignment, Texts.error(failure), failing ? record.offset() : -1);
    }
  }

  private void handleAfterCommit(Assignment assignment, List<Received> records) {
    long end;
    synchronized (signal) {
      processed(assignment, records.size());
      end = assignment.processed;
      updates.hurry(true);
      signal.await(
          Signal.FOREVER_MS,
          () -> assignment.committed >= end || assignment.ended || signal.cancelled());
      if (assignment.committed < end || signal.cancelled()) {
        return;
      }
    }
    Exception failure = calls.call(records);
    if (failure != null && !signal.cancelled()) {
      report(assignment, Texts.error(failure), -1);
      calls.skips(records.get(0), failure, new Retry(records.get(0).offset()));
    }
  }

  private static void processed(Assignment assignment, int records) {
    assignment.backlog.remove(records);
    assignment.advance();
  }

  private void scheduleRetry(Assignment assignment, long minDelayMs) {
    assignment.retryAt = Deadline.in(Math.max(minDelayMs, assignment.retry.backoff.next()));
    // The partitions that wait for this record could fill the window, so that it never returned.
    assignment.backOff =
        !calls.retriesFirst && assignment.retry.failures >= FAILURES_BEFORE_BACK_OFF;
  }

  private void report(Assignment assignment, String error, long retryOffset) {
    synchronized (signal) {
      assignment.failed(error, retryOffset);
    }
  }
}
