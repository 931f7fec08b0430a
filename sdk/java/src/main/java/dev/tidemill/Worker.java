package dev.tidemill;

import com.google.protobuf.ByteString;
import io.grpc.StatusRuntimeException;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletionException;
import java.util.function.BiConsumer;
import java.util.function.BooleanSupplier;
import tidemill.v1.DescribeQueueRequest;
import tidemill.v1.QueueMessage;
import tidemill.v1.ReceiveResponse;
import tidemill.v1.ReceiveStreamRequest;

/**
 * Runs a handler for a queue's messages. The messages that it holds and its stream's credit add up
 * to at most its concurrency. The signal's monitor guards all its state.
 */
final class Worker implements Runnable {
  private static final long LEASE_CHECK_MS = 50;
  // Messages that are on their way when a stream is cancelled stay leased, so a stop waits for
  // them.
  private static final long DRAIN_MS = 250;

  private final Stubs stubs;
  private final Signal signal;
  private final ReceiveStreamRequest.Builder first;
  private final int concurrency;
  private final Handler<Job> handler;
  private final BiConsumer<Job, Throwable> onError;
  private final LeaseKeeper keeper;
  private final Reopening reopening;
  private final Set<Lease> held = new HashSet<>();
  // For each FIFO key that is being worked on: the messages that wait for it.
  private final Map<ByteString, ArrayDeque<Lease>> waiting = new HashMap<>();
  private Deadline nextCheck = Deadline.in(0);
  private boolean described;
  private boolean fifo;
  private JobStream stream;
  private RuntimeException fatal;

  Worker(Stubs stubs, Signal signal, WorkOptions options, Handler<Job> handler) {
    this.stubs = stubs;
    this.signal = signal;
    this.handler = handler;
    concurrency = options.concurrency;
    onError = options.onError;
    reopening = new Reopening(options.waitForCreation);
    keeper = new LeaseKeeper(stubs, signal, options.queue, reopening);
    first = ReceiveStreamRequest.newBuilder().setQueue(options.queue).setAllowRenewal(true);
    if (options.leaseMs > 0) {
      first.setLeaseMs(options.leaseMs);
    }
  }

  @Override
  public void run() {
    while (!signal.stopped()) {
      describe();
      synchronized (signal) {
        while (described && !signal.stopped()) {
          receive();
        }
        // A queue that is created again can be of the other kind, so the old one's messages end
        // first.
        keepLeases(Signal.FOREVER_MS, () -> signal.stopped() || held.isEmpty());
      }
    }
    synchronized (signal) {
      for (var followers : waiting.values()) {
        followers.forEach(lease -> Threads.run(() -> giveBack(List.of(lease))));
        followers.clear();
      }
      keepLeases(Signal.FOREVER_MS, held::isEmpty);
      if (fatal != null) {
        throw fatal;
      }
    }
  }

  /** Tries once to learn whether the queue is FIFO. The worker holds no message meanwhile. */
  private void describe() {
    var request = DescribeQueueRequest.newBuilder().setName(first.getQueue()).build();
    try {
      fifo = stubs.queues(Stubs.TIMEOUT_MS).describeQueue(request).getFifo();
      described = true;
      reopening.reset();
    } catch (StatusRuntimeException failure) {
      var error = TidemillException.from(failure);
      if (!reopening.allowedAfter(error)) {
        throw error;
      } else if (!signal.stopped()) {
        signal.await(reopening.delayMs(error), signal::stopped);
      }
    }
  }

  /** Runs one stream until it fails or the worker stops. */
  private void receive() {
    keepLeases(Signal.FOREVER_MS, () -> signal.stopped() || held.size() < concurrency);
    if (signal.stopped()) {
      return;
    }
    var current = new JobStream(signal, this::accept);
    current.open(stubs.channel(), first.setCredit(concurrency - held.size()).build());
    stream = current;
    keepLeases(Signal.FOREVER_MS, () -> signal.stopped() || current.error != null);
    stream = null;
    if (current.error == null) {
      keepLeases(DRAIN_MS, () -> current.credit <= 0 || current.error != null);
      current.cancel();
      keepLeases(Signal.FOREVER_MS, () -> current.error != null);
    } else if (reopening.allowedAfter(current.error)) {
      described = !reopening.awaitsCreation(current.error);
      keepLeases(reopening.delayMs(current.error), signal::stopped);
    } else {
      fail(current.error);
    }
  }

  /** Extends leases until the condition holds or the time has passed. */
  private void keepLeases(long millis, BooleanSupplier condition) {
    Deadline deadline = Deadline.in(millis);
    while (!condition.getAsBoolean() && !deadline.passed()) {
      if (nextCheck.passed()) {
        nextCheck = Deadline.in(LEASE_CHECK_MS);
        keeper.check(held);
      }
      boolean idle = held.isEmpty();
      long waitMs = Math.min(deadline.remainingMillis() + 1, idle ? millis : LEASE_CHECK_MS);
      signal.await(waitMs, () -> condition.getAsBoolean() || idle && !held.isEmpty());
    }
  }

  private void accept(ReceiveResponse response) {
    reopening.reset();
    if (!response.getReadError().isEmpty()) {
      Log.warn("the queue cannot read one of its partitions: " + response.getReadError());
    }
    for (QueueMessage message : response.getMessagesList()) {
      var lease = new Lease(new Job(message), response.getLeaseMs());
      held.add(lease);
      if (fifo && waiting.containsKey(message.getKey())) {
        waiting.get(message.getKey()).add(lease);
        continue;
      } else if (fifo) {
        waiting.put(message.getKey(), new ArrayDeque<>());
      }
      Threads.run(() -> work(lease));
    }
  }

  /** Handles a message, and then those that wait for its key. */
  private void work(Lease head) {
    Lease lease = head;
    while (lease != null) {
      boolean acknowledged = false;
      try {
        acknowledged = handle(lease);
      } catch (RuntimeException | Error failure) {
        fail(failure);
      }
      var abandoned = new ArrayList<Lease>();
      synchronized (signal) {
        ByteString key = lease.job.proto().getKey();
        forget(lease);
        lease = fifo && acknowledged ? waiting.get(key).poll() : null;
        if (fifo && lease == null) {
          abandoned.addAll(waiting.remove(key));
        }
      }
      giveBack(abandoned);
    }
  }

  /** Runs the handler and settles the message. Returns whether it was acknowledged. */
  private boolean handle(Lease lease) {
    boolean start;
    synchronized (signal) {
      start = !signal.stopped() && !lease.job.cancelled() && !lease.expiry.passed();
      lease.handler = start ? Thread.currentThread() : null;
    }
    if (!start) {
      keeper.giveBack(lease);
      return false;
    }
    Throwable failure = null;
    try {
      handler.handle(lease.job);
    } catch (Exception | Error thrown) {
      failure = thrown;
    }
    boolean cancelled;
    synchronized (signal) {
      cancelled = lease.job.cancelled() || signal.cancelled();
      lease.handler = null;
      // A pending interrupt would cancel the next request.
      Thread.interrupted();
    }
    // A handler that returns after it was cancelled may not have done its work.
    boolean acknowledged = !cancelled && keeper.settle(lease, failure);
    if (failure != null) {
      onError.accept(lease.job, failure);
    }
    return acknowledged;
  }

  private void giveBack(List<Lease> leases) {
    for (Lease lease : leases) {
      try {
        keeper.giveBack(lease);
      } catch (RuntimeException | Error failure) {
        fail(failure);
      }
      forget(lease);
    }
  }

  private void forget(Lease lease) {
    synchronized (signal) {
      held.remove(lease);
      if (stream != null && stream.error == null && !signal.stopped()) {
        stream.grant(1);
      } else {
        signal.wake();
      }
    }
  }

  private void fail(Throwable failure) {
    synchronized (signal) {
      if (fatal == null) {
        fatal =
            failure instanceof TidemillException error ? error : new CompletionException(failure);
      }
      signal.stop();
    }
  }
}
