package dev.tidemill;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.BiConsumer;
import java.util.function.BiFunction;
import java.util.function.Function;

/** The future of one record, which notices whether the program looks at its result. */
final class Write extends CompletableFuture<Written> {
  private final Unobserved failures;
  // It ends the record's span, and is no observer. It is null without a tracer, and once called.
  private volatile BiConsumer<Written, Throwable> onResult;
  private volatile boolean observed;
  private volatile boolean claimed;

  /** Where its failure is counted until it is observed, or null. Only `failures` changes it. */
  volatile Unobserved.Cause counted;

  Write(Unobserved failures, BiConsumer<Written, Throwable> onResult) {
    this.failures = failures;
    this.onResult = onResult;
  }

  /** Completes it. A further call of this or of {@link #fail} has no effect. */
  void succeed(Written written) {
    trace(written, null);
    complete(written);
  }

  void fail(TidemillException error) {
    trace(null, error);
    // Only its dependents show that the future was passed to allOf or anyOf.
    if (!observed && !isDone() && getNumberOfDependents() == 0) {
      failures.add(this, error);
    }
    if (observed) {
      observe();
    }
    completeExceptionally(error);
  }

  /** Keeps flushing and closing from reporting its failure. */
  void observe() {
    observed = true;
    if (counted != null) {
      failures.remove(this);
    }
  }

  /** Notes that the program deals with a failure itself, so that no handler's call fails for it. */
  void claim() {
    claimed = true;
    observe();
  }

  /** Returns whether the handler that has started it need not wait for it. */
  boolean settled() {
    return claimed || isDone() && !super.isCompletedExceptionally();
  }

  @Override
  public Written get() throws InterruptedException, ExecutionException {
    claim();
    return super.get();
  }

  @Override
  public Written get(long timeout, TimeUnit unit)
      throws InterruptedException, ExecutionException, TimeoutException {
    claim();
    return super.get(timeout, unit);
  }

  @Override
  public Written join() {
    claim();
    return super.join();
  }

  @Override
  public CompletableFuture<Written> exceptionally(Function<Throwable, ? extends Written> recover) {
    claim();
    return super.exceptionally(recover);
  }

  @Override
  public <U> CompletableFuture<U> handle(BiFunction<? super Written, Throwable, ? extends U> next) {
    claim();
    return super.handle(next);
  }

  /** Every method that attaches a callback calls this. */
  @Override
  public <U> CompletableFuture<U> newIncompleteFuture() {
    observe();
    return super.newIncompleteFuture();
  }

  /** Other futures call this to combine themselves with it. */
  @Override
  public CompletableFuture<Written> toCompletableFuture() {
    observe();
    return this;
  }

  @Override
  public Written getNow(Written valueIfAbsent) {
    observeIfDone();
    return super.getNow(valueIfAbsent);
  }

  @Override
  public Written resultNow() {
    observeIfDone();
    return super.resultNow();
  }

  @Override
  public Throwable exceptionNow() {
    observeIfDone();
    return super.exceptionNow();
  }

  @Override
  public boolean isCompletedExceptionally() {
    observeIfDone();
    return super.isCompletedExceptionally();
  }

  @Override
  public State state() {
    observeIfDone();
    return super.state();
  }

  private void observeIfDone() {
    if (isDone()) {
      observe();
    }
  }

  private void trace(Written written, Throwable failure) {
    BiConsumer<Written, Throwable> callback = onResult;
    if (callback == null) {
      return;
    }
    onResult = null;
    try {
      callback.accept(written, failure);
    } catch (RuntimeException thrown) {
      Log.warn("the tracer failed", thrown);
    }
  }
}
