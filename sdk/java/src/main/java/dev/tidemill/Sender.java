package dev.tidemill;

import io.grpc.StatusRuntimeException;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.function.Predicate;
import tidemill.v1.Common;

/** Delivers the requests of one lane in order and without duplicates, with several in flight. */
final class Sender {
  /** The size from which a request is sent while others are in flight. */
  static final int LARGE_BYTES = 256 << 10;

  private static final int LAST_SEQUENCE = 32_766;
  private static final long PUBLISHER_IDLE_MS = TimeUnit.MINUTES.toMillis(1);
  // A shorter attempt would often time out, and so turn "not written" into "unknown".
  private static final long MIN_ATTEMPT_MS = 5000;

  private final Stubs stubs;
  private final Destination destination;
  private final long timeoutMs;
  private final Source source;
  // It guards the records of sealed batches, and is cancelled when the outbox takes them back.
  // The outbox takes this monitor within its own, so the source must not be called with it.
  private final Signal signal = new Signal();
  private final ArrayDeque<Flight> flights = new ArrayDeque<>();
  private volatile TidemillException lastError;
  private volatile boolean grown;
  // The highest Publisher that was sent, or the next one while `publisherUsable` has not passed.
  private Common.Publisher publisher;
  private int maxInFlight = 1;
  private Deadline publisherUsable = Deadline.in(0);
  // The broker's latest Publisher, which routes a further request.
  private Common.Publisher latest;
  // No further request is sent until all flights have their final results.
  private boolean draining;

  /** The lane, as its sender sees it. */
  interface Source {
    /** Takes the next batch. After null, the sender's thread must end. */
    Batch next();

    /** Takes the next batch if it has {@link #LARGE_BYTES}, and otherwise returns null. */
    Batch nextLarge();

    /** Frees the room of finished records. */
    void release(List<Pending> records);

    /** Forgets a batch whose futures are complete. */
    void done(Batch batch);

    /** Replaces all batches that were taken with these, which come before the waiting ones. */
    void putBack(List<Batch> batches);
  }

  /** A request that has no final result yet. */
  private static final class Flight {
    final Batch batch;
    final Deadline deadline;
    Common.Publisher publisher;
    // These describe the latest attempt. Read the last one only after `ended`.
    boolean afterPrevious;
    volatile boolean ended;
    Response response;

    Flight(Batch batch, Deadline deadline) {
      this.batch = batch;
      this.deadline = deadline;
    }

    boolean failed() {
      return ended && (response == null || response.errors != null);
    }
  }

  Sender(Stubs stubs, Destination destination, long timeoutMs, Source source) {
    this.stubs = stubs;
    this.destination = destination;
    this.timeoutMs = timeoutMs;
    this.source = source;
  }

  /** Notes that a waiting batch has reached {@link #LARGE_BYTES}. */
  void batchGrown() {
    grown = true;
    signal.wake();
  }

  /** Starts no further attempt, and leaves the records of these batches to the caller. */
  void abandon(List<Batch> batches, Abandoned records) {
    synchronized (signal) {
      signal.cancel();
      for (Batch batch : batches) {
        batch.records.forEach(record -> records.add(record, batch.inFlight, lastError));
      }
    }
  }

  /** Delivers batches until the source has none. */
  void run() {
    while (true) {
      try {
        if (!flights.isEmpty() && !signal.cancelled()) {
          advance();
          continue;
        }
        Batch batch = source.next();
        if (batch == null) {
          return;
        }
        draining = batch.half;
        send(batch);
      } catch (RuntimeException | Error failure) {
        Log.error("publishing failed unexpectedly", failure);
        publisherUsable = Deadline.in(0);
        while (!flights.isEmpty()) {
          fail(flights.remove().batch, TidemillException.internal(failure.toString()));
        }
      }
    }
  }

  /** Sends a further request or resolves the oldest, whichever is possible first. */
  private void advance() {
    grown = false;
    Batch further = maySendAnother() ? source.nextLarge() : null;
    if (further != null) {
      send(further);
      return;
    }
    Flight oldest = flights.element();
    signal.await(Signal.FOREVER_MS, () -> grown || oldest.ended || signal.cancelled());
    if (oldest.ended && repeatUntilFinal(oldest)) {
      resolve(oldest);
    }
  }

  private boolean maySendAnother() {
    return !draining
        && flights.size() < maxInFlight
        && publisher.getSequence() < LAST_SEQUENCE
        && !destination.queue()
        && flights.stream().noneMatch(Flight::failed);
  }

  private void send(Batch batch) {
    boolean further = !flights.isEmpty();
    var flight = new Flight(batch, Deadline.in(timeoutMs));
    flights.add(flight);
    failExpired(batch);
    if (batch.records.isEmpty()) {
      source.done(flights.removeLast().batch);
      return;
    } else if (further) {
      var following = publisher.toBuilder().setSequence(publisher.getSequence() + 1);
      following.setPartitions(latest.getPartitions()).clearKeylessPartition();
      if (latest.hasKeylessPartition()) {
        following.setKeylessPartition(latest.getKeylessPartition());
      }
      publisher = following.build();
    } else if (publisherUsable.passed()) {
      try {
        publisher = Backoff.retry(signal, flight.deadline::passed, () -> init(flight.deadline));
      } catch (TidemillException error) {
        fail(flights.removeLast().batch, error);
        return;
      }
    }
    publisherUsable = Deadline.in(0);
    latest = publisher;
    flight.publisher = publisher;
    attempt(flight, further);
  }

  private void failExpired(Batch batch) {
    int count = 0;
    while (count < batch.records.size() && batch.records.get(count).turn.passed()) {
      count++;
    }
    if (count == 0) {
      return;
    }
    var error = Pending.expired();
    List<Pending> expired = batch.records.subList(0, count);
    synchronized (signal) {
      expired.forEach(record -> record.attemptFailed(error));
    }
    finish(expired, record -> true);
    synchronized (signal) {
      batch.dropFirst(count);
    }
  }

  private Common.Publisher init(Deadline deadline) {
    // A callback may have left this thread interrupted, which would cancel the request.
    Thread.interrupted();
    try {
      var fresh = destination.init(stubs, attemptMs(deadline), publisher);
      lastError = null;
      maxInFlight = Math.max(1, fresh.getMaxInFlight());
      return fresh.getPublisher();
    } catch (StatusRuntimeException failure) {
      lastError = TidemillException.from(failure);
      throw lastError;
    }
  }

  /** Starts one attempt, unless the sender is cancelled. */
  private void attempt(Flight flight, boolean afterPrevious) {
    Batch batch = flight.batch;
    synchronized (signal) {
      if (signal.cancelled()) {
        return;
      }
      batch.inFlight = true;
      flight.ended = false;
      flight.afterPrevious = afterPrevious;
    }
    long limitMs = attemptMs(flight.deadline);
    destination
        .write(stubs, limitMs, flight.publisher, batch, afterPrevious)
        .whenComplete((response, failure) -> attemptEnded(flight, response, failure));
  }

  private void attemptEnded(Flight flight, Response response, Throwable failure) {
    TidemillException error = failure == null ? null : TidemillException.from(failure);
    synchronized (signal) {
      flight.response = response;
      if (error != null) {
        flight.batch.attemptFailed(error);
      } else {
        flight.batch.answered(response);
      }
      flight.ended = true;
      signal.wake();
    }
  }

  /** Repeats the unchanged request while a retry can help. Returns false if it is cancelled. */
  private boolean repeatUntilFinal(Flight flight) {
    var backoff = new Backoff();
    while (awaitAttempt(flight)) {
      draining |= flight.failed();
      finish(flight.batch.records, record -> record.written != null);
      TidemillException retry = flight.failed() ? slowestRetry(flight.batch) : null;
      lastError = retry;
      if (retry == null) {
        return !signal.cancelled();
      }
      // Such an attempt has probably failed only because its predecessor did.
      long delayMs = flight.afterPrevious ? retry.retryAfter().toMillis() : backoff.after(retry);
      signal.await(Math.min(delayMs, flight.deadline.remainingMillis() + 1), signal::cancelled);
      if (!flight.afterPrevious && flight.deadline.passed()) {
        return !signal.cancelled();
      }
      attempt(flight, false);
    }
    return false;
  }

  private boolean awaitAttempt(Flight flight) {
    signal.await(Signal.FOREVER_MS, () -> flight.ended || signal.cancelled());
    return !signal.cancelled();
  }

  /** Acts on the final result of the oldest request. */
  private void resolve(Flight flight) {
    Batch batch = flight.batch;
    boolean halve;
    boolean notWritten;
    synchronized (signal) {
      Predicate<Pending> refused = record -> record.open() && !record.inDoubt;
      notWritten = flight.failed() && batch.records.stream().anyMatch(refused);
      halve =
          notWritten
              && batch.records.size() > 1
              && batch.records.stream().allMatch(refused.and(r -> r.error.invalidRequest()));
    }
    if (halve) {
      flights.remove();
      restart(batch.halves());
      return;
    } else if (flight.failed()) {
      finish(batch.records, record -> true);
    }
    source.done(flights.remove().batch);
    Common.Publisher next = flight.response == null ? null : flight.response.next;
    if (notWritten) {
      restart(List.of());
    } else if (next == null) {
      draining = true;
    } else if (flights.isEmpty()) {
      publisher = next;
      publisherUsable = Deadline.in(PUBLISHER_IDLE_MS);
    } else {
      latest = next;
    }
  }

  /**
   * Returns the later requests to the lane, after a request that is not written completely. The
   * broker has written none of them. They need new Publishers, because it takes a retry for written
   * once a request with a higher sequence is.
   */
  private void restart(List<Batch> first) {
    var batches = new ArrayList<>(first);
    for (Flight later : flights) {
      if (!awaitAttempt(later)) {
        return;
      }
      synchronized (signal) {
        later.batch.forgetAttempts();
      }
      batches.add(later.batch);
    }
    flights.clear();
    source.putBack(batches);
  }

  private void fail(Batch batch, TidemillException error) {
    synchronized (signal) {
      // An error of InitPublisher says nothing about the records, whatever its code is.
      batch.attemptFailed(batch.inFlight ? error : error.withOutcomeUnknown(false));
    }
    finish(batch.records, record -> true);
    source.done(batch);
  }

  /** Makes the outcome of these records final, frees their room, and completes their futures. */
  private void finish(List<Pending> records, Predicate<Pending> which) {
    var finished = new ArrayList<Pending>(records.size());
    synchronized (signal) {
      for (Pending record : records) {
        if (!record.finished && which.test(record)) {
          record.finished = true;
          finished.add(record);
        }
      }
    }
    source.release(finished);
    finished.forEach(Pending::report);
  }

  /** Returns the retryable error that asks for the longest delay, or null if there is none. */
  private TidemillException slowestRetry(Batch batch) {
    synchronized (signal) {
      return batch.records.stream()
          .filter(record -> record.open() && record.error.retryable())
          .map(record -> record.error)
          .max(Comparator.comparing(TidemillException::retryAfter))
          .orElse(null);
    }
  }

  static long attemptMs(Deadline deadline) {
    return Math.clamp(deadline.remainingMillis(), MIN_ATTEMPT_MS, Stubs.TIMEOUT_MS);
  }
}
