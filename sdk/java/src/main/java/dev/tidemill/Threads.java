package dev.tidemill;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;

/**
 * The library's threads. Handlers run on virtual threads, and everything else on platform threads.
 * The platform threads keep the JVM alive while they work or wait for a handler.
 *
 * <p>Handlers that compute can occupy every carrier thread. A lock that is handed to a waiting
 * virtual thread then stays unused, and the platform threads that wait behind it stop too. So a
 * handler's thread MUST NOT wait for a lock that streams or leases need: it uses {@link #locked}.
 */
final class Threads {
  private static final ScopedValue<Boolean> OWN = ScopedValue.newInstance();
  private static final ThreadFactory PLATFORM =
      factory(Thread.ofPlatform().name("tidemill-", 1).daemon(false));
  private static final ThreadFactory VIRTUAL =
      factory(Thread.ofVirtual().name("tidemill-handler-", 1));
  private static final ThreadFactory HANDLERS =
      task -> VIRTUAL.newThread(HandlerWrites.collecting(task));
  // The idle platform threads wait here. A ThreadPoolExecutor would take a lock to add a thread.
  private static final SynchronousQueue<Runnable> IDLE = new SynchronousQueue<>();
  private static final long IDLE_MS = 1000;

  private Threads() {}

  /** Starts a task on a platform thread, without taking a lock. */
  static void run(Runnable task) {
    if (!IDLE.offer(task)) {
      PLATFORM.newThread(() -> serve(task)).start();
    }
  }

  /** Starts a task that calls handlers, on a virtual thread of its own. */
  static void runHandlers(Runnable task) {
    HANDLERS.newThread(task).start();
  }

  /**
   * Returns an executor whose virtual thread starts with the first task, and lives until shutdown.
   */
  static ExecutorService singleForHandlers() {
    return Executors.newSingleThreadExecutor(HANDLERS);
  }

  /** Runs an action with a monitor, on a platform thread. An interrupt stays pending. */
  static <T> T locked(Object monitor, Supplier<T> action) {
    if (Thread.currentThread().isVirtual()) {
      return CompletableFuture.supplyAsync(() -> locked(monitor, action), Threads::run).join();
    }
    synchronized (monitor) {
      return action.get();
    }
  }

  /** The same for an action without a result. */
  static void runLocked(Object monitor, Runnable action) {
    locked(
        monitor,
        () -> {
          action.run();
          return null;
        });
  }

  /** Returns whether the caller is a handler or a callback. */
  static boolean isOwn() {
    return OWN.isBound();
  }

  private static ThreadFactory factory(Thread.Builder builder) {
    ThreadFactory plain = builder.inheritInheritableThreadLocals(false).factory();
    return task -> {
      Thread thread = plain.newThread(() -> ScopedValue.where(OWN, true).run(task));
      // A thread without the thread-local values would not inherit the class loader either.
      thread.setContextClassLoader(Thread.currentThread().getContextClassLoader());
      return thread;
    };
  }

  private static void serve(Runnable first) {
    for (Runnable task = first; task != null; task = nextTask()) {
      task.run();
    }
  }

  /** Returns null if the calling thread must end. */
  private static Runnable nextTask() {
    // An interrupt that the last task has left would cancel the next one's request.
    Thread.interrupted();
    try {
      return IDLE.poll(IDLE_MS, TimeUnit.MILLISECONDS);
    } catch (InterruptedException _) {
      return null;
    }
  }
}
