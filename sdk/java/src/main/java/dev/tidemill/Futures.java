package dev.tidemill;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;

/** Waits for futures. */
final class Futures {
  private Futures() {}

  /** Returns whether the future completes in time, in any way. An interrupt stays pending. */
  static boolean await(CompletableFuture<?> future, Deadline limit) {
    return future
        .handle((value, failure) -> true)
        .completeOnTimeout(false, limit.remainingMillis() + 1, TimeUnit.MILLISECONDS)
        .join();
  }

  /** Throws a TidemillException as it is, and any other failure in a CompletionException. */
  static <T> T get(CompletableFuture<T> future) throws InterruptedException {
    try {
      return future.get();
    } catch (ExecutionException failure) {
      if (failure.getCause() instanceof TidemillException error) {
        throw error;
      }
      throw new CompletionException(failure.getCause());
    }
  }
}
