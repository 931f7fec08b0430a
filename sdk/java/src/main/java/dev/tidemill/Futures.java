package dev.tidemill;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;

/** Waits for futures. */
final class Futures {
  private Futures() {}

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
