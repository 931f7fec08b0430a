package dev.tidemill;

import io.grpc.StatusRuntimeException;
import java.util.ArrayDeque;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Set;
import java.util.function.BiConsumer;
import tidemill.v1.PublishRequest;

/**
 * Delivers the requests that are atomic or have an idempotency key, each by itself and outside the
 * lanes. The outbox's monitor guards it, and its records.
 */
final class Requests {
  private static final int MAX_IN_FLIGHT_PER_TOPIC = 64;

  private final Stubs stubs;
  private final long timeoutMs;
  private final Signal signal;
  private final BiConsumer<Destination, List<Pending>> release;
  // Those whose futures are not complete, in the order of their numbers.
  private final Set<Request> open = new LinkedHashSet<>();
  private final Map<Destination, Topic> topics = new HashMap<>();
  // It is cancelled when the outbox takes the records back.
  private final Signal retries = new Signal();
  private long accepted;

  private static final class Request {
    final long number;
    final PublishRequest body;
    final List<Pending> records;
    boolean inFlight;

    Request(long number, PublishRequest body, List<Pending> records) {
      this.number = number;
      this.body = body;
      this.records = records;
    }
  }

  private static final class Topic {
    final Queue<Request> waiting = new ArrayDeque<>();
    int threads;
  }

  /** The last argument frees the room of finished records. */
  Requests(
      Stubs stubs, long timeoutMs, Signal signal, BiConsumer<Destination, List<Pending>> release) {
    this.stubs = stubs;
    this.timeoutMs = timeoutMs;
    this.signal = signal;
    this.release = release;
  }

  void add(Destination destination, PublishRequest body, List<Pending> records) {
    Destination whole = destination.whole();
    Topic topic = topics.computeIfAbsent(whole, _ -> new Topic());
    if (topic.threads < MAX_IN_FLIGHT_PER_TOPIC) {
      Threads.run(() -> Outbox.runCallbacks(() -> serve(whole, topic)));
      topic.threads++;
    }
    var request = new Request(accepted++, body, records);
    open.add(request);
    topic.waiting.add(request);
  }

  long accepted() {
    return accepted;
  }

  /** Returns how many of the accepted requests, from the first on, have complete futures. */
  long finished() {
    return open.isEmpty() ? accepted : open.iterator().next().number;
  }

  /** Starts no further attempt, and leaves the records to the caller. */
  void abandon(Abandoned records) {
    retries.cancel();
    for (Request request : open) {
      request.records.forEach(record -> records.add(record, request.inFlight, null));
    }
    open.clear();
  }

  private void serve(Destination destination, Topic topic) {
    while (true) {
      Request request;
      synchronized (signal) {
        request = topic.waiting.poll();
        if (request == null) {
          if (--topic.threads == 0) {
            topics.remove(destination);
          }
          return;
        }
      }
      deliver(request);
      finish(destination, request);
    }
  }

  private void deliver(Request request) {
    if (request.records.getFirst().turn.passed()) {
      failed(request, Pending.expired());
      return;
    }
    Deadline deadline = Deadline.in(timeoutMs);
    var backoff = new Backoff();
    while (begin(request)) {
      TidemillException error = attempt(request, deadline);
      // Nothing recognises a second copy of an atomic request.
      if (error == null
          || !error.retryable()
          || request.body.getAtomic() && error.outcomeUnknown()) {
        return;
      }
      long delayMs = Math.min(backoff.after(error), deadline.remainingMillis() + 1);
      retries.await(delayMs, retries::cancelled);
      if (deadline.passed()) {
        return;
      }
    }
  }

  private boolean begin(Request request) {
    synchronized (signal) {
      request.inFlight = !retries.cancelled();
      return request.inFlight;
    }
  }

  /** Returns the error of one attempt, or null. All records of a request have the same outcome. */
  private TidemillException attempt(Request request, Deadline deadline) {
    // A callback may have left this thread interrupted, which would cancel the request.
    Thread.interrupted();
    try {
      var results = stubs.messages(Sender.attemptMs(deadline)).publish(request.body);
      List<Written> written = Response.written(results, request.records.size());
      synchronized (signal) {
        request.inFlight = false;
        for (int i = 0; i < written.size() && request.records.get(i).open(); i++) {
          request.records.get(i).written = written.get(i);
        }
      }
      return null;
    } catch (StatusRuntimeException | TidemillException failure) {
      return failed(request, TidemillException.from(failure));
    } catch (RuntimeException | Error failure) {
      Log.error("publishing failed unexpectedly", failure);
      return failed(request, TidemillException.internal(failure.toString()));
    }
  }

  private TidemillException failed(Request request, TidemillException error) {
    synchronized (signal) {
      request.inFlight = false;
      request.records.forEach(record -> record.attemptFailed(error));
    }
    return error;
  }

  private void finish(Destination destination, Request request) {
    synchronized (signal) {
      if (retries.cancelled()) {
        return;
      }
      request.records.forEach(record -> record.finished = true);
      release.accept(destination, request.records);
    }
    request.records.forEach(Pending::report);
    synchronized (signal) {
      open.remove(request);
      signal.wake();
    }
  }
}
