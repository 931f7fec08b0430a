package dev.tidemill;

import com.google.protobuf.MessageLite;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import tidemill.v1.Common;

/** Collects records into requests, in one lane per destination and within one memory limit. */
final class Outbox {
  private static final int MAX_RECORD_BYTES = 16 << 20;
  // Accounts for a record's objects, so that empty records are limited too.
  private static final int OVERHEAD_BYTES = 192;
  // An idle lane keeps its Publisher until no request that it gave up can still be under way.
  private static final long LANE_IDLE_MS = TimeUnit.MINUTES.toMillis(5);
  private static final ThreadLocal<Boolean> IN_LANE = ThreadLocal.withInitial(() -> false);

  private final Stubs stubs;
  private final long timeoutMs;
  private final Signal senders = new Signal();
  // This monitor guards the following fields and the lanes' fields.
  private final Signal signal = new Signal();
  private final Room room = new Room(signal);
  private final Map<Destination, Lane> lanes = new HashMap<>();
  private Deadline nextSweep = Deadline.in(LANE_IDLE_MS);
  private long unfinished;
  // The records that have failed since the outbox was last empty, and until when an exit reports
  // them.
  private long failed;
  private Deadline failuresRecent = Deadline.in(0);
  private boolean abandonedReported;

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
      String text = "the record has " + size + " bytes, over 16 MiB";
      return CompletableFuture.failedFuture(
          TidemillException.local("MESSAGE_TOO_LARGE", false, text));
    }
    int bytes = size + OVERHEAD_BYTES;
    synchronized (signal) {
      if (signal.stopped()) {
        throw new IllegalStateException("the client is closed");
      }
      TidemillException refusal = takeRoom(destination, bytes);
      if (refusal != null) {
        return CompletableFuture.failedFuture(refusal);
      }
      Lane lane = lanes.get(destination);
      return (lane == null ? newLane(destination) : lane).add(item, bytes);
    }
  }

  /** Waits for the records that were accepted before the call. */
  void flush() throws InterruptedException {
    synchronized (signal) {
      var targets = new HashMap<Lane, Long>();
      lanes.values().forEach(lane -> targets.put(lane, lane.accepted));
      while (!abandonedReported
          && targets.entrySet().stream().anyMatch(t -> t.getKey().finished < t.getValue())) {
        signal.wait();
      }
    }
  }

  /**
   * Waits for all records, including those that callbacks add, and then refuses further ones.
   * Returns false if the limit passes first.
   */
  boolean close(Deadline limit) {
    synchronized (signal) {
      signal.await(limit.remainingMillis() + 1, () -> signal.stopped() || idle());
      if (idle()) {
        signal.stop();
      }
      return signal.stopped();
    }
  }

  /** Refuses further records, and takes the unfinished ones from their lanes. */
  Abandoned abandon() {
    synchronized (signal) {
      senders.cancel();
      signal.stop();
      var records = new Abandoned(room.waiting());
      lanes.values().forEach(lane -> lane.abandon(records));
      return records;
    }
  }

  /** Fails the records' futures. The result completes when their callbacks have run. */
  CompletableFuture<Void> report(Abandoned records) {
    records.failThoseWithoutCallbacks();
    return CompletableFuture.runAsync(
        () -> {
          IN_LANE.set(true);
          records.failAll();
          IN_LANE.remove();
          synchronized (signal) {
            abandonedReported = true;
            signal.wake();
          }
        },
        Threads::run);
  }

  /**
   * Waits for all records, and returns how many are unconfirmed at the limit. Those that have just
   * failed count too, because they may be all that kept the JVM from exiting.
   */
  long unconfirmedAfter(Deadline limit) {
    synchronized (signal) {
      signal.await(limit.remainingMillis(), () -> signal.stopped() || room.empty());
      return signal.stopped()
          ? 0
          : unfinished + room.waiting() + (failuresRecent.passed() ? 0 : failed);
    }
  }

  private boolean idle() {
    return room.waiting() == 0 && lanes.values().stream().noneMatch(lane -> lane.running);
  }

  /** Returns why the record gets no room, or null. */
  private TidemillException takeRoom(Destination destination, int bytes) {
    if (IN_LANE.get()) {
      String text = "the client is full, and a callback cannot wait for room";
      return room.tryTake(destination, bytes)
          ? null
          : TidemillException.local("OVERLOADED", true, text);
    }
    try {
      if (!Thread.currentThread().isInterrupted()) {
        String text = "the client was closed while the record waited for room";
        return room.take(destination, bytes)
            ? null
            : TidemillException.local("DEADLINE_EXCEEDED", true, text);
      }
    } catch (InterruptedException interrupted) {
      Thread.currentThread().interrupt();
    }
    return TidemillException.local(
        "NOT_WRITTEN", true, "the thread was interrupted while it waited for room");
  }

  private Lane newLane(Destination destination) {
    if (nextSweep.passed()) {
      nextSweep = Deadline.in(LANE_IDLE_MS);
      lanes.values().removeIf(lane -> !lane.running && lane.expiry.passed());
    }
    var lane = new Lane(destination);
    lanes.put(destination, lane);
    return lane;
  }

  /** The records of one destination. It has a thread only while it has records. */
  private final class Lane {
    private final Destination destination;
    private final Sender sender;
    private final ArrayDeque<Pending> queue = new ArrayDeque<>();
    private List<Pending> sending = List.of();
    private long accepted;
    private long finished;
    private boolean running;
    private Deadline expiry = Deadline.in(LANE_IDLE_MS);

    Lane(Destination destination) {
      this.destination = destination;
      sender = new Sender(stubs, destination, timeoutMs, senders);
    }

    CompletableFuture<Written> add(MessageLite item, int bytes) {
      if (!running) {
        Threads.run(this::run);
        running = true;
      }
      var record = new Pending(item, bytes, Deadline.in(timeoutMs), this::release);
      queue.add(record);
      accepted++;
      if (unfinished++ == 0) {
        failed = 0;
      }
      return record.future;
    }

    void abandon(Abandoned records) {
      sending.forEach(record -> records.add(record, sender.lastError()));
      queue.forEach(record -> records.add(record, sender.lastError()));
      queue.clear();
    }

    private void release(Pending record) {
      synchronized (signal) {
        unfinished--;
        if (record.failed()) {
          failed++;
          failuresRecent = Deadline.in(ExitFlush.FLUSH_MS);
        }
        room.release(destination, record.bytes);
      }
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
        finished += senders.cancelled() ? 0 : done;
        sending = batch;
        running = !batch.isEmpty();
        expiry = Deadline.in(LANE_IDLE_MS);
        signal.wake();
      }
      return batch;
    }
  }
}
