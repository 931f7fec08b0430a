package dev.tidemill;

import java.util.concurrent.CompletableFuture;

/**
 * A record that the client has accepted, and what the attempts to write it have shown so far. Its
 * bytes are in a {@link Batch}. Its sender's monitor guards the fields until it is finished.
 */
final class Pending {
  final int size;
  final Deadline turn;
  final CompletableFuture<Written> future = new CompletableFuture<>();
  Written written;
  TidemillException error;
  boolean inDoubt;
  boolean finished;

  Pending(int size, Deadline turn) {
    this.size = size;
    this.turn = turn;
  }

  /** Returns whether a further attempt could still change the outcome. */
  boolean open() {
    return !finished && written == null;
  }

  void attemptFailed(TidemillException failure) {
    if (open()) {
      error = failure;
      inDoubt |= failure.outcomeUnknown();
    }
  }

  /** Completes the future of a finished record, which runs its callbacks. */
  void report() {
    if (written != null) {
      future.complete(written);
    } else {
      future.completeExceptionally(error.withOutcomeUnknown(inDoubt));
    }
  }
}
