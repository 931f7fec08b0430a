package dev.tidemill;

import java.util.ArrayList;
import java.util.List;
import java.util.function.BiConsumer;
import java.util.function.Consumer;

/** Acknowledges a worker's messages. Those that become due during a request share the next one. */
final class Acknowledger {
  private final LeaseKeeper keeper;
  private final BiConsumer<List<Lease>, Boolean> onSettled;
  private final Consumer<Throwable> onFatal;
  // Its own monitor guards these.
  private List<Lease> due = new ArrayList<>();
  private boolean running;

  /** The first callback gets each lease once, and whether it was acknowledged. */
  Acknowledger(
      LeaseKeeper keeper, BiConsumer<List<Lease>, Boolean> onSettled, Consumer<Throwable> onFatal) {
    this.keeper = keeper;
    this.onSettled = onSettled;
    this.onFatal = onFatal;
  }

  synchronized void add(Lease lease) {
    due.add(lease);
    if (!running) {
      Threads.run(this::run);
      running = true;
    }
  }

  private synchronized List<Lease> take() {
    List<Lease> leases = due;
    due = new ArrayList<>();
    running = !leases.isEmpty();
    return leases;
  }

  private void run() {
    for (List<Lease> leases = take(); !leases.isEmpty(); leases = take()) {
      for (List<Lease> part : Lists.chunks(leases, LeaseKeeper.MAX_RECEIPTS)) {
        Settlement settlement = keeper.acknowledgement(part);
        if (!attempt(settlement)) {
          // A partition that is failing over must not hold up the other acknowledgements.
          Threads.run(() -> retry(settlement));
        }
      }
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
