package dev.tidemill;

import io.grpc.StatusRuntimeException;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;

/** Delays between retries, which grow from 50 ms to 2 seconds. */
final class Backoff {
  private static final long FIRST_MS = 50;
  private static final long LAST_MS = 2000;

  private long delayMs = FIRST_MS;

  /** Repeats a request until it succeeds, fails for good, is cancelled, or the caller gives up. */
  static <T> T retry(Signal signal, BooleanSupplier giveUp, Supplier<T> request) {
    var backoff = new Backoff();
    BooleanSupplier over = () -> signal.cancelled() || giveUp.getAsBoolean();
    while (true) {
      try {
        return request.get();
      } catch (StatusRuntimeException | TidemillException failure) {
        var error = TidemillException.from(failure);
        if (error.retryable() && !over.getAsBoolean()) {
          signal.await(backoff.after(error), over);
        }
        if (!error.retryable() || over.getAsBoolean()) {
          throw error;
        }
      }
    }
  }

  long next() {
    long jittered = ThreadLocalRandom.current().nextLong(delayMs / 2, delayMs + 1);
    delayMs = Math.min(2 * delayMs, LAST_MS);
    return Math.max(FIRST_MS, jittered);
  }

  /** Returns the delay before a retry. It logs the error once retries have reached their pace. */
  long after(TidemillException error) {
    if (delayMs > LAST_MS / 4) {
      Log.warn("retrying: " + error.getMessage());
    }
    return Math.max(next(), error.retryAfter().toMillis());
  }

  /** Continues as if this many delays had passed. */
  void skip(int delays) {
    for (int i = 0; i < delays && delayMs < LAST_MS; i++) {
      next();
    }
  }

  void reset() {
    delayMs = FIRST_MS;
  }
}
