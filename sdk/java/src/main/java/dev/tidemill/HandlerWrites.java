package dev.tidemill;

import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;

/**
 * Makes the writes that a handler starts a part of its call. Java discards the value of a lambda
 * such as {@code record -> client.publishAsync(...)}, so they are collected on the handler's
 * thread.
 */
final class HandlerWrites {
  private static final ScopedValue<Queue<Write>> STARTED = ScopedValue.newInstance();

  private HandlerWrites() {}

  /** Wraps the task of a thread that calls handlers. */
  static Runnable collecting(Runnable task) {
    return () -> ScopedValue.where(STARTED, new ConcurrentLinkedQueue<>()).run(task);
  }

  /** Notes a write, if the caller is a handler. */
  static void add(Write write) {
    if (STARTED.isBound()) {
      Queue<Write> started = STARTED.get();
      // One call may write any number of records.
      while (!started.isEmpty() && started.element().settled()) {
        started.remove();
      }
      started.add(write);
    }
  }

  /** Calls a handler, waits for the writes that it has not claimed, and throws their failure. */
  static <T> void call(Handler<T> handler, T item) throws Exception {
    Queue<Write> started = STARTED.get();
    // These are the writes of callbacks, and belong to no call.
    if (!started.isEmpty()) {
      started.clear();
    }
    try {
      handler.handle(item);
      for (Write write = started.poll(); write != null; write = started.poll()) {
        if (!write.settled()) {
          Futures.get(write);
        }
      }
    } catch (Throwable failure) {
      // The call has failed, which says the same of its other writes.
      started.forEach(Write::observe);
      throw failure;
    }
  }
}
