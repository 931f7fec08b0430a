package dev.tidemill;

import com.google.protobuf.MessageLite;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;

/**
 * A record that the client has accepted, and what the attempts to write it have shown so far. Its
 * lane decides its outcome, unless the client is closed first.
 */
final class Pending {
  final MessageLite item;
  final int bytes;
  final Deadline turn;
  final CompletableFuture<Written> future = new CompletableFuture<>();
  private final Consumer<Pending> onFinish;
  // The record's monitor guards changes of these. Its lane reads them without that.
  TidemillException error;
  boolean inDoubt;
  volatile boolean finished;
  private boolean inFlight;
  private boolean failed;

  Pending(MessageLite item, int bytes, Deadline turn, Consumer<Pending> onFinish) {
    this.item = item;
    this.bytes = bytes;
    this.turn = turn;
    this.onFinish = onFinish;
  }

  synchronized void attemptStarted() {
    inFlight = true;
  }

  synchronized void attemptFailed(TidemillException failure) {
    error = failure;
    inDoubt |= failure.outcomeUnknown();
    inFlight = false;
  }

  void succeed(Written written) {
    if (finish(false)) {
      onFinish.accept(this);
      future.complete(written);
    }
  }

  void fail(TidemillException failure) {
    if (finish(true)) {
      onFinish.accept(this);
      future.completeExceptionally(failure.withOutcomeUnknown(inDoubt));
    }
  }

  synchronized boolean failed() {
    return failed;
  }

  /**
   * Takes the record from its lane, and leaves its future to the caller. Returns null if the lane
   * has finished it. A record that no attempt has failed gets the lane's last error.
   */
  synchronized Abandoned.Reason abandon(TidemillException laneError) {
    if (!finish(true)) {
      return null;
    }
    return new Abandoned.Reason(error == null ? laneError : error, inDoubt || inFlight);
  }

  private synchronized boolean finish(boolean failure) {
    if (finished) {
      return false;
    }
    finished = true;
    failed = failure;
    return true;
  }
}
