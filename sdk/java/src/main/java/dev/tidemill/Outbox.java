package dev.tidemill;

import com.google.protobuf.MessageLite;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import tidemill.v1.Common;

/** Collects records into requests, in one lane per destination and within one memory limit. */
final class Outbox {
  private static final int MAX_BYTES = 32 << 20;
  private static final int MAX_RECORD_BYTES = 16 << 20;
  // Accounts for a record's objects, so that empty records are limited too.
  private static final int OVERHEAD_BYTES = 192;
  // An idle lane keeps its Publisher until no request that it gave up can still be under way.
  private static final long LANE_IDLE_MS = TimeUnit.MINUTES.toMillis(5);
  private static final ThreadLocal<Boolean> IN_LANE = ThreadLocal.withInitial(() -> false);

  private final Stubs stubs;
  private final long timeoutMs;
  // It is fair, so that small records do not starve a large one.
  private final Semaphore room = new Semaphore(MAX_BYTES, true);
  // This monitor guards the following fields and the lanes' fields.
  private final Signal signal = new Signal();
  private final Map<Destination, Lane> lanes = new HashMap<>();
  private Deadline nextSweep = Deadline.in(LANE_IDLE_MS);

  Outbox(Stubs stubs, long timeoutMs) {
    this.stubs = stubs;
    this.timeoutMs = timeoutMs;
  }

  /** Throws if the caller is the callback of a future, because its lane would wait for itself. */
  static void requireMayWait() {
    if (IN_LANE.get()) {
      throw new IllegalStateException(
          "a future's callback must not wait for the client: use an Async method");
    }
  }

  CompletableFuture<Written> add(Destination destination, MessageLite item) {
    int size = item.getSerializedSize();
    if (size > MAX_RECORD_BYTES) {
      return refuse("MESSAGE_TOO_LARGE", false, "the record has " + size + " bytes, over 16 MiB");
    }
    int bytes = size + OVERHEAD_BYTES;
    try {
      if (!IN_LANE.get()) {
        room.acquire(bytes);
      } else if (!room.tryAcquire(bytes)) {
        return refuse(
            "OVERLOADED", true, "the client is full, and a callback cannot wait for room");
      }
    } catch (InterruptedException interrupted) {
      Thread.currentThread().interrupt();
      return refuse("NOT_WRITTEN", true, "the thread was interrupted while it waited for room");
    }
    var record = new Pending(item, bytes, Deadline.in(timeoutMs), room);
    synchronized (signal) {
      if (signal.stopped()) {
        room.release(bytes);
        throw new IllegalStateException("the client is closed");
      }
      Lane lane = lanes.get(destination);
      (lane == null ? newLane(destination) : lane).add(record);
    }
    return record.future;
  }

  /** Waits for the records that were accepted before the call. */
  void flush() throws InterruptedException {
    synchronized (signal) {
      var targets = new HashMap<Lane, Long>();
      lanes.values().forEach(lane -> targets.put(lane, lane.accepted));
      while (targets.entrySet().stream().anyMatch(t -> t.getKey().finished < t.getValue())) {
        signal.wait();
      }
    }
  }

  /** Waits for all records, including those that callbacks add, and then refuses further ones. */
  void close() {
    synchronized (signal) {
      signal.await(Signal.FOREVER_MS, () -> lanes.values().stream().noneMatch(l -> l.running));
      signal.stop();
    }
  }

  private Lane newLane(Destination destination) {
    if (nextSweep.passed()) {
      nextSweep = Deadline.in(LANE_IDLE_MS);
      lanes.values().removeIf(lane -> !lane.running && lane.expiry.passed());
    }
    var lane = new Lane(new Sender(stubs, destination, timeoutMs));
    lanes.put(destination, lane);
    return lane;
  }

  private static CompletableFuture<Written> refuse(String code, boolean retryable, String text) {
    return CompletableFuture.failedFuture(TidemillException.local(code, retryable, text));
  }

  /** The records of one destination. It has a thread only while it has records. */
  private final class Lane {
    private final Sender sender;
    private final ArrayDeque<Pending> queue = new ArrayDeque<>();
    private long accepted;
    private long finished;
    private boolean running;
    private Deadline expiry = Deadline.in(LANE_IDLE_MS);

    Lane(Sender sender) {
      this.sender = sender;
    }

    void add(Pending record) {
      if (!running) {
        Threads.run(this::run);
        running = true;
      }
      queue.add(record);
      accepted++;
    }

    private void run() {
      IN_LANE.set(true);
      for (var batch = next(0); !batch.isEmpty(); batch = next(batch.size())) {
        try {
          sender.deliver(batch);
        } catch (RuntimeException | Error failure) {
          var internal = Common.Error.newBuilder().setCode("INTERNAL").setMessage("" + failure);
          var error = TidemillException.from(internal.build());
          batch.forEach(record -> record.attemptFailed(error));
          batch.forEach(record -> record.fail(error));
          Log.error("publishing failed unexpectedly", failure);
        }
      }
      IN_LANE.remove();
    }

    private List<Pending> next(int done) {
      var batch = new ArrayList<Pending>();
      synchronized (signal) {
        long bytes = 0;
        while (!queue.isEmpty() && Destination.fits(batch.size(), bytes, queue.peek().bytes)) {
          bytes += queue.peek().bytes;
          batch.add(queue.remove());
        }
        finished += done;
        running = !batch.isEmpty();
        expiry = Deadline.in(LANE_IDLE_MS);
        signal.wake();
      }
      return batch;
    }
  }
}
