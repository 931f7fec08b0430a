package dev.tidemill;

import com.google.protobuf.MessageLite;
import io.grpc.StatusRuntimeException;
import java.util.Comparator;
import java.util.List;
import java.util.concurrent.TimeUnit;
import tidemill.v1.Common;

/** Delivers the requests of one lane, one at a time and without duplicates. */
final class Sender {
  private static final long PUBLISHER_IDLE_MS = TimeUnit.MINUTES.toMillis(1);
  // A shorter attempt would often time out, and so turn "not written" into "unknown".
  private static final long MIN_ATTEMPT_MS = 5000;

  private final Stubs stubs;
  private final Destination destination;
  private final long timeoutMs;
  // It is cancelled when the outbox takes the records back. No attempt starts after that.
  private final Signal signal;
  private volatile TidemillException lastError;
  private Common.Publisher publisher;
  private Deadline publisherUsable = Deadline.in(0);

  Sender(Stubs stubs, Destination destination, long timeoutMs, Signal signal) {
    this.signal = signal;
    this.stubs = stubs;
    this.destination = destination;
    this.timeoutMs = timeoutMs;
  }

  /** Returns the error that holds up the lane, or null. */
  TidemillException lastError() {
    return lastError;
  }

  /** Finishes every one of these records, unless it is cancelled. */
  void deliver(List<Pending> waiting) {
    for (Pending record : waiting) {
      if (!record.turn.passed()) {
        break;
      }
      String text = "the delivery timeout passed before the record was sent";
      record.fail(TidemillException.local("DEADLINE_EXCEEDED", true, text));
    }
    List<Pending> batch = waiting.stream().filter(record -> !record.finished).toList();
    if (batch.isEmpty()) {
      return;
    }
    Deadline deadline = Deadline.in(timeoutMs);
    try {
      if (publisherUsable.passed()) {
        publisher = Backoff.retry(signal, deadline::passed, () -> init(deadline));
      }
    } catch (TidemillException error) {
      if (!signal.cancelled()) {
        batch.forEach(record -> record.fail(error));
      }
      return;
    }
    write(batch, deadline);
    if (signal.cancelled()) {
      return;
    }
    if (batch.size() > 1
        && batch.stream().allMatch(r -> !r.finished && !r.inDoubt && r.error.invalidRequest())) {
      deliver(batch.subList(0, batch.size() / 2));
      deliver(batch.subList(batch.size() / 2, batch.size()));
    } else {
      batch.forEach(record -> record.fail(record.error));
    }
  }

  private Common.Publisher init(Deadline deadline) {
    try {
      Common.Publisher fresh = destination.init(stubs, prepare(deadline), publisher);
      lastError = null;
      return fresh;
    } catch (StatusRuntimeException failure) {
      lastError = TidemillException.from(failure);
      throw lastError;
    }
  }

  /** Repeats the unchanged request while a retry can help. */
  private void write(List<Pending> batch, Deadline deadline) {
    List<MessageLite> items = batch.stream().map(record -> record.item).toList();
    publisherUsable = Deadline.in(0);
    var backoff = new Backoff();
    while (startAttempt(batch)) {
      Common.Publisher next = attempt(batch, items, deadline);
      TidemillException retry = slowestRetry(batch);
      lastError = retry;
      if (retry != null && !signal.cancelled()) {
        long delayMs = Math.min(backoff.after(retry), deadline.remainingMillis() + 1);
        signal.await(delayMs, signal::cancelled);
      }
      if (retry == null || deadline.passed()) {
        if (next != null) {
          publisher = next;
          publisherUsable = Deadline.in(PUBLISHER_IDLE_MS);
        }
        return;
      }
    }
  }

  private boolean startAttempt(List<Pending> batch) {
    synchronized (signal) {
      if (!signal.cancelled()) {
        batch.forEach(Pending::attemptStarted);
      }
      return !signal.cancelled();
    }
  }

  /** Sends the request once, and returns the next Publisher or null. */
  private Common.Publisher attempt(
      List<Pending> batch, List<MessageLite> items, Deadline deadline) {
    Destination.Response response;
    try {
      response = destination.write(stubs, prepare(deadline), publisher, items);
    } catch (StatusRuntimeException failure) {
      var error = TidemillException.from(failure);
      batch.forEach(record -> record.attemptFailed(error));
      return null;
    }
    TidemillException error = null;
    Common.Error converted = null;
    for (int i = 0; i < batch.size(); i++) {
      Destination.Result result = response.results().get(i);
      if (result.error() == null) {
        batch.get(i).succeed(result.written());
        continue;
      }
      // Neighbours usually fail alike, and an exception is expensive to make.
      if (!result.error().equals(converted)) {
        converted = result.error();
        error = TidemillException.from(converted);
      }
      batch.get(i).attemptFailed(error);
    }
    return response.next();
  }

  /** Returns the retryable error that asks for the longest delay, or null if there is none. */
  private static TidemillException slowestRetry(List<Pending> batch) {
    return batch.stream()
        .filter(record -> !record.finished && record.error.retryable())
        .map(record -> record.error)
        .max(Comparator.comparing(TidemillException::retryAfter))
        .orElse(null);
  }

  /** Prepares the thread for a request, and returns the request's timeout. */
  private static long prepare(Deadline deadline) {
    // A callback may have left this thread interrupted, which would cancel the request.
    Thread.interrupted();
    return Math.min(Stubs.TIMEOUT_MS, Math.max(MIN_ATTEMPT_MS, deadline.remainingMillis()));
  }
}
