package dev.tidemill;

import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import java.util.function.Function;

/** Acknowledges a worker's messages. Those that become due during a request share the next one. */
final class Acknowledger {
  private final Function<List<Lease>, Settlement> acknowledgement;
  private final BiConsumer<List<Lease>, Boolean> onSettled;
  private final Consumer<Throwable> onFatal;
  private final Queue<Lease> due = new ConcurrentLinkedQueue<>();
  // The leases that are due or in their first attempt. A thread sends them while there are any.
  private final AtomicInteger unfinished = new AtomicInteger();

  /** `onSettled` gets each lease once, and whether it was acknowledged. */
  Acknowledger(
      Function<List<Lease>, Settlement> acknowledgement,
      BiConsumer<List<Lease>, Boolean> onSettled,
      Consumer<Throwable> onFatal) {
    this.acknowledgement = acknowledgement;
    this.onSettled = onSettled;
    this.onFatal = onFatal;
  }

  /** Takes no lock, so a handler's thread may call it. */
  void add(Lease lease) {
    due.add(lease);
    if (unfinished.getAndIncrement() == 0) {
      Threads.run(this::run);
    }
  }

  private void run() {
    int count = unfinished.get();
    while (count > 0) {
      int taken = Math.min(count, LeaseKeeper.MAX_RECEIPTS);
      var leases = new ArrayList<Lease>(taken);
      for (int i = 0; i < taken; i++) {
        leases.add(due.remove());
      }
      Settlement settlement = acknowledgement.apply(leases);
      if (!attempt(settlement)) {
        // A partition that is failing over must not hold up the other acknowledgements.
        Threads.run(() -> retry(settlement));
      }
      count = unfinished.addAndGet(-taken);
    }
  }

  private void retry(Settlement settlement) {
    do {
      settlement.backOff();
    } while (!attempt(settlement));
  }

  /** Returns whether every lease has its result. */
  private boolean attempt(Settlement settlement) {
    try {
      settlement.attempt(onSettled);
      return settlement.open().isEmpty();
    } catch (RuntimeException | Error failure) {
      onFatal.accept(failure);
      onSettled.accept(settlement.open(), false);
      return true;
    }
  }
}
