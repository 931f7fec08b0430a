package dev.tidemill;

import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/** Starts a client's subscriptions, and closes everything in order. */
final class Lifecycle {
  // How long callbacks, cancelled handlers and the connection get to end. It is below a second.
  private static final long GRACE_MS = 800;

  /** It is cancelled when the client can make no further request. */
  final Signal disconnected = new Signal();

  private final Connection connection;
  private final Outbox outbox;
  // The set's monitor guards it, `readers` and `closing`.
  private final Set<Subscription> subscriptions = new HashSet<>();
  private final Set<RecordReader> readers = new HashSet<>();
  private boolean closing;
  private volatile boolean closed;
  private TidemillException failure;

  Lifecycle(Connection connection, Outbox outbox) {
    this.connection = connection;
    this.outbox = outbox;
    ExitFlush.add(outbox);
  }

  Subscription start(Function<Signal, Runnable> makeLoop) {
    var signal = new Signal();
    Runnable loop = makeLoop.apply(signal);
    var subscription = new Subscription(signal);
    synchronized (subscriptions) {
      requireOpen();
      subscription.start(loop, this::forget);
      subscriptions.add(subscription);
    }
    return subscription;
  }

  RecordReader open(Scan scan) {
    var reader = new RecordReader(scan, this::forget);
    synchronized (subscriptions) {
      requireOpen();
      scan.open();
      readers.add(reader);
    }
    return reader;
  }

  /** If several threads close at once, the earliest limit applies, and all of them fail at it. */
  void close(Deadline limit) {
    if (Threads.isOwn()) {
      throw new IllegalStateException(
          "a handler or callback cannot close the client: call Subscription.stop instead");
    } else if (closed) {
      return;
    }
    List<Subscription> running;
    List<RecordReader> reading;
    synchronized (subscriptions) {
      closing = true;
      running = List.copyOf(subscriptions);
      reading = List.copyOf(readers);
    }
    reading.forEach(RecordReader::close);
    running.forEach(Subscription::stop);
    boolean finished = running.stream().allMatch(s -> s.awaitEnd(limit)) && outbox.close(limit);
    synchronized (this) {
      if (!closed) {
        Deadline grace = Deadline.in(GRACE_MS);
        failure = outbox.unobserved.take();
        if (!finished) {
          TidemillException unobserved = failure;
          failure = cancel(running, grace);
          if (unobserved != null) {
            failure.addSuppressed(unobserved);
          }
        }
        disconnected.cancel();
        connection.close(grace);
        ExitFlush.remove(outbox);
        closed = true;
      }
      if (failure != null) {
        throw failure;
      }
    }
  }

  private TidemillException cancel(List<Subscription> running, Deadline grace) {
    List<Subscription> late = running.stream().filter(s -> !s.done().isDone()).toList();
    Abandoned records = outbox.abandon();
    late.forEach(Subscription::cancel);
    connection.shutDown();
    CompletableFuture<Void> reported = outbox.report(records);
    late.forEach(subscription -> subscription.abandon(grace));
    Futures.await(reported, grace);
    return records.toError(late.size());
  }

  private void requireOpen() {
    if (closing) {
      throw new IllegalStateException("the client is closed");
    }
  }

  private void forget(RecordReader reader) {
    synchronized (subscriptions) {
      readers.remove(reader);
    }
  }

  private void forget(Subscription subscription) {
    synchronized (subscriptions) {
      subscriptions.remove(subscription);
    }
  }
}
