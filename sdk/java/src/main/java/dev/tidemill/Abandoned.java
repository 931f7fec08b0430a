package dev.tidemill;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/** The records that were unconfirmed when closing reached its time limit. */
final class Abandoned {
  private final List<Failure> failures = new ArrayList<>();
  // Neighbours usually fail alike, and an exception is expensive to make.
  private final Map<Reason, TidemillException> errors = new HashMap<>();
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

  private record Failure(CompletableFuture<Written> future, TidemillException error) {
    void report() {
      future.completeExceptionally(error);
    }
  }

  /** Starts with the calls that waited for room, which report their own failure. */
  Abandoned(int waitingCalls) {
    notWritten = waitingCalls;
  }

  void add(Pending record, TidemillException laneError) {
    Reason reason = record.abandon(laneError);
    if (reason != null) {
      failures.add(new Failure(record.future, errors.computeIfAbsent(reason, Reason::toError)));
      unknown += reason.unknown() ? 1 : 0;
      notWritten += reason.unknown() ? 0 : 1;
    }
  }

  /** Fails the futures that have no callback, so that a slow callback cannot hold them up. */
  void failThoseWithoutCallbacks() {
    failures.stream().filter(f -> f.future().getNumberOfDependents() == 0).forEach(Failure::report);
  }

  void failAll() {
    failures.forEach(Failure::report);
  }

  /** Returns the error with which closing fails. */
  TidemillException toError(int cancelledSubscriptions) {
    String text =
        "closing reached its time limit: "
            + notWritten
            + " records are not written, and the outcome of "
            + unknown
            + " is unknown";
    if (cancelledSubscriptions > 0) {
      text += "; subscriptions that were cancelled: " + cancelledSubscriptions;
    }
    return TidemillException.local("DEADLINE_EXCEEDED", false, text)
        .withOutcomeUnknown(unknown > 0);
  }
}
