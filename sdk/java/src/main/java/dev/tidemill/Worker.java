package dev.tidemill;

import com.google.protobuf.ByteString;
import io.grpc.StatusRuntimeException;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Semaphore;
import java.util.function.BiConsumer;
import java.util.function.BooleanSupplier;
import tidemill.v1.DescribeQueueRequest;
import tidemill.v1.QueueMessage;
import tidemill.v1.ReceiveNext;
import tidemill.v1.ReceiveResponse;
import tidemill.v1.ReceiveStreamRequest;

/**
 * Runs a handler for a queue's messages. The messages that it holds and its stream's credit add up
 * to at most its concurrency plus its prefetch. The signal's monitor guards its state, except that
 * the handlers' threads use `ready` and `freeHandlers` without it.
 */
final class Worker implements Runnable, LeaseKeeper.Receiver {
  private static final long LEASE_CHECK_MS = 50;
  // Messages that are on their way when a stream is cancelled stay leased, so a stop waits for
  // them.
  private static final long DRAIN_MS = 250;

  private final Stubs stubs;
  private final Signal signal;
  private final ReceiveStreamRequest.Builder first;
  private final ReceiveNext receiveNext;
  private final Tally tally;
  private final Semaphore freeHandlers;
  private final int capacity;
  private final Handler<Job> handler;
  private final BiConsumer<Job, Throwable> onError;
  private final LeaseKeeper keeper;
  private final Acknowledger acknowledger;
  private final Reopening reopening;
  private final Set<Lease> held = new HashSet<>();
  // The messages that wait only for a free handler.
  private final Queue<Lease> ready = new ConcurrentLinkedQueue<>();
  // For each FIFO key that is being worked on: the messages that wait for it.
  private final Map<ByteString, ArrayDeque<Lease>> waiting = new HashMap<>();
  private Deadline nextCheck = Deadline.in(0);
  private boolean described;
  private boolean fifo;
  private JobStream stream;
  private RuntimeException fatal;

  Worker(Services services, Signal signal, WorkOptions options, Handler<Job> handler) {
    stubs = services.stubs();
    tally = services.tally();
    this.signal = signal;
    this.handler = handler;
    freeHandlers = new Semaphore(options.concurrency);
    capacity = options.concurrency + options.prefetch;
    onError = options.onError;
    reopening = new Reopening(options.waitForCreation, tally);
    String name = Texts.name(options.name);
    keeper = new LeaseKeeper(stubs, signal, options.queue, name, reopening);
    acknowledger =
        new Acknowledger(leases -> keeper.acknowledgement(leases, this), this::settled, this::fail);
    first = ReceiveStreamRequest.newBuilder().setQueue(options.queue).setAllowRenewal(true);
    first.setWorkerName(name);
    var next = ReceiveNext.newBuilder();
    if (options.leaseMs > 0) {
      first.setLeaseMs(options.leaseMs);
      next.setLeaseMs(options.leaseMs);
    }
    receiveNext = next.build();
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
      giveBackUnstarted();
      keepLeases(Signal.FOREVER_MS, held::isEmpty);
      if (fatal != null) {
        throw fatal;
      }
    }
  }

  /** The next leases share an acknowledgement's write, unless the stream already waits for them. */
  @Override
  public Optional<ReceiveNext> wantedNext() {
    synchronized (signal) {
      return isStreaming() && stream.credit <= 0 ? Optional.of(receiveNext) : Optional.empty();
    }
  }

  @Override
  public void acceptNext(ReceiveResponse response) {
    synchronized (signal) {
      accept(response);
      if (signal.stopped()) {
        giveBackUnstarted();
      }
    }
  }

  private boolean isStreaming() {
    return stream != null && stream.error == null && !signal.stopped();
  }

  private void giveBackUnstarted() {
    var unstarted = new ArrayList<Lease>();
    for (Lease lease = ready.poll(); lease != null; lease = ready.poll()) {
      unstarted.add(lease);
    }
    for (var followers : waiting.values()) {
      unstarted.addAll(followers);
      followers.clear();
    }
    giveBack(unstarted);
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
    keepLeases(Signal.FOREVER_MS, () -> signal.stopped() || held.size() < capacity);
    if (signal.stopped()) {
      return;
    }
    var current = new JobStream(signal, this::accept);
    current.open(stubs.channel(), first.setCredit(capacity - held.size()).build());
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
      if (!signal.stopped()) {
        reopening.countReconnect(current.error);
      }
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
      ready.add(lease);
    }
    dispatch();
  }

  /** Starts handlers for as many ready messages as the concurrency allows. */
  private void dispatch() {
    while (!ready.isEmpty() && !signal.stopped() && freeHandlers.tryAcquire()) {
      Lease lease = ready.poll();
      if (lease == null) {
        freeHandlers.release();
      } else {
        Threads.runHandlers(() -> work(lease));
      }
    }
  }

  /** Handles a message, and then further ready ones for as long as they succeed. */
  private void work(Lease head) {
    Lease lease = head;
    while (lease != null && handle(lease) && !signal.stopped()) {
      lease = ready.poll();
    }
    freeHandlers.release();
    dispatch();
  }

  /** Calls the handler, and starts to settle the message. Returns whether it has succeeded. */
  private boolean handle(Lease lease) {
    if (signal.stopped() || lease.expiry.passed() || !lease.call.begin()) {
      settleFailure(lease, () -> keeper.giveBack(List.of(lease)));
      return false;
    }
    Throwable failure = call(lease.job);
    lease.call.end();
    // A handler that returns after it was cancelled may not have done its work.
    boolean cancelled = lease.job.cancelled() || signal.cancelled();
    if (failure != null || cancelled) {
      settleFailure(lease, () -> failed(lease, failure, cancelled));
      return false;
    }
    acknowledger.add(lease);
    return true;
  }

  /** Uses a platform thread, because a request takes locks that the extensions of leases need. */
  private void settleFailure(Lease lease, Runnable request) {
    Threads.run(() -> {
      guarded(request);
      settled(List.of(lease), false);
    });
  }

  /** Returns what the handler has thrown, or null. */
  private Throwable call(Job job) {
    try {
      HandlerWrites.call(handler, job);
      tally.handled.increment();
      return null;
    } catch (Throwable thrown) {
      tally.handlerFailures.increment();
      if (thrown instanceof VirtualMachineError) {
        // No further handler may start before a platform thread has stored the error.
        signal.stop();
      }
      return thrown;
    }
  }

  /** Acts on a handler that has thrown, was cancelled, or both. */
  private void failed(Lease lease, Throwable failure, boolean cancelled) {
    boolean endsWorker = failure instanceof VirtualMachineError;
    if (endsWorker) {
      fail(failure);
    }
    if (!cancelled) {
      keeper.settle(lease, failure);
    }
    if (failure != null && !endsWorker) {
      onError.accept(lease.job, failure);
    }
  }

  /** Forgets messages that have had their turn. Only an acknowledgement lets a key continue. */
  private void settled(List<Lease> leases, boolean acknowledged) {
    var abandoned = new ArrayList<Lease>();
    synchronized (signal) {
      for (Lease lease : fifo ? leases : List.<Lease>of()) {
        ByteString key = lease.job.proto().getKey();
        // After a stop, the loop may already have returned the ready messages.
        Lease next = acknowledged && !signal.stopped() ? waiting.get(key).poll() : null;
        if (next == null) {
          abandoned.addAll(waiting.remove(key));
        } else {
          ready.add(next);
        }
      }
      forget(leases);
      dispatch();
    }
    giveBack(abandoned);
  }

  /** Returns unstarted messages to the queue, without waiting. */
  private void giveBack(List<Lease> leases) {
    if (!leases.isEmpty()) {
      Threads.run(() -> {
        guarded(() -> keeper.giveBack(leases));
        forget(leases);
      });
    }
  }

  private void forget(List<Lease> leases) {
    synchronized (signal) {
      leases.forEach(held::remove);
      if (!isStreaming()) {
        signal.wake();
      } else if (held.size() + stream.credit < capacity) {
        stream.grant(capacity - held.size() - stream.credit);
      }
    }
  }

  private void guarded(Runnable task) {
    try {
      task.run();
    } catch (Throwable failure) {
      fail(failure);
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
