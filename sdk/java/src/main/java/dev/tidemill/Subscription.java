package dev.tidemill;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.function.Consumer;

/** A consumer, worker or transformation that runs on the library's threads. */
public final class Subscription implements AutoCloseable {
  private final Signal signal;
  private final CompletableFuture<Void> done = new CompletableFuture<>();

  Subscription(Signal signal) {
    this.signal = signal;
  }

  void start(Runnable loop, Consumer<Subscription> onEnd) {
    Threads.run(
        () -> {
          try {
            loop.run();
            done.complete(null);
          } catch (RuntimeException | Error failure) {
            Log.error("the subscription has ended with an error", failure);
            done.completeExceptionally(failure);
          } finally {
            onEnd.accept(this);
          }
        });
  }

  /** Asks it to stop and returns at once. A handler may call this. */
  public void stop() {
    signal.stop();
  }

  /**
   * Waits until it has stopped. A handler must not call this.
   *
   * @throws TidemillException if it ended with an error that no retry can cure
   * @throws CompletionException with a handler's exception as its cause, if the error callback
   *     stopped it
   */
  public void await() throws InterruptedException {
    Futures.get(done);
  }

  /** Returns a future that completes when it has stopped, or fails with what ended it. */
  public CompletableFuture<Void> done() {
    return done.copy();
  }

  /**
   * Stops it and waits until the running handlers have finished and their work is committed. In a
   * handler or callback it does not wait. A failure is left to {@link #await} and the log.
   */
  @Override
  public void close() {
    stop();
    if (!Threads.isOwn()) {
      done.exceptionally(logged -> null).join();
    }
  }
}
