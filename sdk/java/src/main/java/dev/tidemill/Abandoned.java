package dev.tidemill;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** The records that were unconfirmed when closing reached its time limit. */
final class Abandoned {
  private final List<Pending> records = new ArrayList<>();
  // Neighbours usually fail alike, and an exception is expensive to make.
  private final Map<Reason, TidemillException> errors = new HashMap<>();
  private final Tally tally;
  private int notWritten;
  private int unknown;

  /** A record's last error or null, and whether the record may be stored. */
  record Reason(TidemillException last, boolean unknown) {
    TidemillException toError() {
      String text = "the client was closed before the record was confirmed";
      text += last == null ? "" : "; the last error was: " + last.getMessage();
      return TidemillException.local("DEADLINE_EXCEEDED", true, text).withOutcomeUnknown(unknown);
    }
  }

  /** Starts with the calls that waited for room, which report their own failure. */
  Abandoned(int waitingCalls, Tally tally) {
    this.tally = tally;
    notWritten = waitingCalls;
  }

  /**
   * Finishes a record, unless it has its outcome already. If no attempt has failed for it, it gets
   * the lane's last error.
   */
  void add(Pending record, boolean inFlight, TidemillException laneError) {
    if (record.open()) {
      record.inDoubt |= inFlight;
      var reason = new Reason(record.error == null ? laneError : record.error, record.inDoubt);
      record.error = errors.computeIfAbsent(reason, Reason::toError);
      unknown += reason.unknown() ? 1 : 0;
      notWritten += reason.unknown() ? 0 : 1;
    }
    if (!record.finished) {
      record.finished = true;
      (record.written == null ? tally.publishFailures : tally.published).increment();
    }
    records.add(record);
  }

  /** Completes the futures that have no callback, so that a slow callback cannot hold them up. */
  void reportThoseWithoutCallbacks() {
    records.stream().filter(r -> r.future.getNumberOfDependents() == 0).forEach(Pending::report);
  }

  void reportAll() {
    records.forEach(Pending::report);
  }

  /** Returns the error with which closing fails. */
  TidemillException toError(int cancelledSubscriptions) {
    String text =
        "closing reached its time limit: records not written: "
            + notWritten
            + ", records with an unknown outcome: "
            + unknown;
    if (cancelledSubscriptions > 0) {
      text += "; subscriptions that were cancelled: " + cancelledSubscriptions;
    }
    return TidemillException.local("DEADLINE_EXCEEDED", false, text)
        .withOutcomeUnknown(unknown > 0);
  }
}
