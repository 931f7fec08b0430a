package dev.tidemill;

import com.google.protobuf.MessageLite;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;

/** A record that the client has accepted, and what the attempts to write it have shown so far. */
final class Pending {
  final MessageLite item;
  final int bytes;
  final Deadline turn;
  final CompletableFuture<Written> future = new CompletableFuture<>();
  private final Semaphore room;
  TidemillException error;
  boolean inDoubt;
  boolean finished;

  Pending(MessageLite item, int bytes, Deadline turn, Semaphore room) {
    this.item = item;
    this.bytes = bytes;
    this.turn = turn;
    this.room = room;
  }

  void attemptFailed(TidemillException failure) {
    error = failure;
    inDoubt |= failure.outcomeUnknown();
  }

  void succeed(Written written) {
    if (finish()) {
      future.complete(written);
    }
  }

  void fail(TidemillException failure) {
    if (finish()) {
      future.completeExceptionally(failure.withOutcomeUnknown(inDoubt));
    }
  }

  private boolean finish() {
    if (finished) {
      return false;
    }
    finished = true;
    room.release(bytes);
    return true;
  }
}
