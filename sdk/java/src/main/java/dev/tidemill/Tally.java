package dev.tidemill;

import java.util.concurrent.atomic.LongAdder;

/** The running totals behind {@link Counters}. */
final class Tally {
  final LongAdder published = new LongAdder();
  final LongAdder publishFailures = new LongAdder();
  final LongAdder handled = new LongAdder();
  final LongAdder handlerFailures = new LongAdder();
  final LongAdder deadLetters = new LongAdder();
  final LongAdder reconnects = new LongAdder();

  Counters snapshot() {
    return new Counters(
        published.sum(),
        publishFailures.sum(),
        handled.sum(),
        handlerFailures.sum(),
        deadLetters.sum(),
        reconnects.sum());
  }
}
