package dev.tidemill;

/**
 * A record that the client has accepted, and what the attempts to write it have shown so far. Its
 * bytes are in its request. Its sender's monitor guards the fields until it is finished.
 */
final class Pending {
  final int size;
  final Deadline turn;
  final Write future;
  Written written;
  TidemillException error;
  boolean inDoubt;
  boolean finished;

  Pending(int size, Deadline turn, Write future) {
    this.size = size;
    this.turn = turn;
    this.future = future;
  }

  /** Returns the failure of a record that has not had its turn in time. */
  static TidemillException expired() {
    String text = "the delivery timeout passed before the record was sent";
    return TidemillException.local("DEADLINE_EXCEEDED", true, text);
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
      future.succeed(written);
    } else {
      future.fail(error.withOutcomeUnknown(inDoubt));
    }
  }
}
