package dev.tidemill;

import com.google.protobuf.MessageLite;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import tidemill.v1.PublishRequest;

/** Collects records into requests, in one lane per destination and within one memory limit. */
final class Outbox {
  private static final int MAX_RECORD_BYTES = 16 << 20;
  // Accounts for a record's objects, so that empty records are limited too.
  private static final int OVERHEAD_BYTES = 96;
  // An idle lane keeps its Publisher until no request that it gave up can still be under way.
  private static final long LANE_IDLE_MS = TimeUnit.MINUTES.toMillis(5);
  private static final ScopedValue<Boolean> IN_LANE = ScopedValue.newInstance();

  final Unobserved unobserved = new Unobserved();

  private final Stubs stubs;
  private final long timeoutMs;
  private final Tally tally;
  // This monitor guards the following fields and the lanes' fields.
  private final Signal signal = new Signal();
  private final Room room = new Room(signal);
  private final Map<Destination, Lane> lanes = new HashMap<>();
  private final Requests requests;
  private Deadline nextSweep = Deadline.in(LANE_IDLE_MS);
  private long unfinished;
  // The records that have failed since the outbox was last empty, and until when an exit reports
  // them.
  private long failed;
  private Deadline failuresRecent = Deadline.in(0);
  private boolean abandoned;
  private boolean abandonedReported;

  Outbox(Stubs stubs, long timeoutMs, Tally tally) {
    this.tally = tally;
    this.stubs = stubs;
    this.timeoutMs = timeoutMs;
    requests = new Requests(stubs, timeoutMs, signal, this::release);
  }

  /** Throws if the caller is the callback of a future, because its lane would wait for itself. */
  static void requireMayWait() {
    if (IN_LANE.isBound()) {
      throw new IllegalStateException(
          "a future's callback must not wait for the client: use an Async method");
    }
  }

  /** Runs a task that completes futures, whose callbacks must not wait for the client. */
  static void runCallbacks(Runnable task) {
    ScopedValue.where(IN_LANE, true).run(task);
  }

  /** Adds a record to its lane, or fails its future. */
  void add(Destination destination, MessageLite item, int headers, Write write) {
    int encoded = Batch.sizeOf(destination, item);
    TidemillException refusal = tooLarge("record", item.getSerializedSize());
    synchronized (signal) {
      if (refusal == null) {
        refusal = admit(destination, encoded + OVERHEAD_BYTES, 1);
      }
      if (refusal == null) {
        Lane lane = lanes.get(destination);
        (lane == null ? newLane(destination) : lane).add(item, encoded, headers, write);
        return;
      }
    }
    write.fail(refusal);
  }

  /** Adds a request that is sent by itself, or fails the futures of its records. */
  void add(Destination destination, PublishRequest request, List<Write> writes) {
    var sizes = request.getRecordsList().stream().map(MessageLite::getSerializedSize).toList();
    long bytes = sizes.stream().mapToLong(size -> size).sum();
    TidemillException refusal = tooLarge("request", bytes);
    synchronized (signal) {
      if (refusal == null) {
        refusal = admit(destination, (int) bytes + sizes.size() * OVERHEAD_BYTES, sizes.size());
      }
      if (refusal == null) {
        Deadline turn = Deadline.in(timeoutMs);
        var records = new ArrayList<Pending>(sizes.size());
        for (int i = 0; i < sizes.size(); i++) {
          records.add(new Pending(sizes.get(i), turn, writes.get(i)));
        }
        requests.add(destination, request, records);
        return;
      }
    }
    for (Write write : writes) {
      write.fail(refusal);
    }
  }

  /** Waits for the records that were accepted before the call, and reports unobserved failures. */
  void flush() throws InterruptedException {
    synchronized (signal) {
      var targets = new HashMap<Lane, Long>();
      lanes.values().forEach(lane -> targets.put(lane, lane.accepted));
      long lastRequest = requests.accepted();
      while (abandoned
          ? !abandonedReported
          : requests.finished() < lastRequest
              || targets.entrySet().stream().anyMatch(t -> t.getKey().finished() < t.getValue())) {
        signal.wait();
      }
    }
    TidemillException failure = unobserved.take();
    if (failure != null) {
      throw failure;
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
      abandoned = true;
      signal.stop();
      var records = new Abandoned(room.waiting(), tally);
      lanes.values().forEach(lane -> lane.abandon(records));
      requests.abandon(records);
      return records;
    }
  }

  /** Completes the records' futures. The result completes when their callbacks have run. */
  CompletableFuture<Void> report(Abandoned records) {
    records.reportThoseWithoutCallbacks();
    return CompletableFuture.runAsync(
        () -> {
          runCallbacks(records::reportAll);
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
    return room.waiting() == 0
        && requests.finished() == requests.accepted()
        && lanes.values().stream().noneMatch(lane -> lane.running);
  }

  private static TidemillException tooLarge(String what, long bytes) {
    if (bytes <= MAX_RECORD_BYTES) {
      return null;
    }
    String text = "the " + what + " has " + bytes + " bytes, over 16 MiB";
    return TidemillException.local("MESSAGE_TOO_LARGE", false, text);
  }

  /** Accepts records, or returns why they get no room. */
  private TidemillException admit(Destination destination, int bytes, int records) {
    if (signal.stopped()) {
      throw new IllegalStateException("the client is closed");
    }
    TidemillException refusal = takeRoom(destination, bytes);
    if (refusal == null) {
      if (unfinished == 0) {
        failed = 0;
      }
      unfinished += records;
    }
    return refusal;
  }

  /** Counts finished records, and frees their room. */
  private void release(Destination destination, List<Pending> records) {
    int bytes = 0;
    int failures = 0;
    for (Pending record : records) {
      bytes += record.size + OVERHEAD_BYTES;
      failures += record.written == null ? 1 : 0;
    }
    tally.published.add(records.size() - failures);
    tally.publishFailures.add(failures);
    synchronized (signal) {
      unfinished -= records.size();
      if (failures > 0) {
        failed += failures;
        failuresRecent = Deadline.in(ExitFlush.FLUSH_MS);
      }
      room.release(destination, bytes);
    }
  }

  /** Returns why the record gets no room, or null. */
  private TidemillException takeRoom(Destination destination, int bytes) {
    if (IN_LANE.isBound()) {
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
  private final class Lane implements Sender.Source {
    private final Destination destination;
    private final Sender sender;
    // The batches that the sender has taken, and those that follow them.
    private final ArrayDeque<Batch> sending = new ArrayDeque<>();
    private final ArrayDeque<Batch> waiting = new ArrayDeque<>();
    private long accepted;
    private boolean running;
    private Deadline expiry = Deadline.in(LANE_IDLE_MS);

    Lane(Destination destination) {
      this.destination = destination;
      sender = new Sender(stubs, destination, timeoutMs, this);
    }

    void add(MessageLite item, int size, int headers, Write write) {
      if (!running) {
        Threads.run(this::run);
        running = true;
      }
      var record = new Pending(size, Deadline.in(timeoutMs), write);
      Batch batch = waiting.peekLast();
      if (batch == null || !batch.fits(size, headers)) {
        batch =
            batch == null
                ? new Batch(destination, accepted, destination.maxRecords())
                : batch.next(accepted);
        waiting.add(batch);
      }
      batch.add(record, item, headers);
      if (batch.size() >= Sender.LARGE_BYTES && batch.size() - size < Sender.LARGE_BYTES) {
        sender.batchGrown();
      }
      accepted++;
    }

    /** Returns how many of the accepted records, from the first on, have complete futures. */
    long finished() {
      Batch oldest = sending.isEmpty() ? waiting.peek() : sending.peek();
      return oldest == null ? accepted : oldest.first;
    }

    void abandon(Abandoned records) {
      var batches = new ArrayList<>(sending);
      batches.addAll(waiting);
      sender.abandon(batches, records);
      sending.clear();
      waiting.clear();
    }

    @Override
    public Batch next() {
      synchronized (signal) {
        if (!waiting.isEmpty()) {
          return take();
        }
        running = false;
        expiry = Deadline.in(LANE_IDLE_MS);
        signal.wake();
        return null;
      }
    }

    @Override
    public Batch nextLarge() {
      synchronized (signal) {
        return waiting.isEmpty() || waiting.peek().size() < Sender.LARGE_BYTES ? null : take();
      }
    }

    @Override
    public void release(List<Pending> records) {
      Outbox.this.release(destination, records);
    }

    @Override
    public void done(Batch batch) {
      synchronized (signal) {
        sending.remove(batch);
        signal.wake();
      }
    }

    @Override
    public void putBack(List<Batch> batches) {
      synchronized (signal) {
        sending.clear();
        for (int i = batches.size() - 1; i >= 0 && !abandoned; i--) {
          waiting.addFirst(batches.get(i));
        }
      }
    }

    private Batch take() {
      Batch batch = waiting.remove();
      batch.seal();
      sending.add(batch);
      return batch;
    }

    private void run() {
      runCallbacks(sender::run);
    }
  }
}
