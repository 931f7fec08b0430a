package dev.tidemill;

import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** The library's threads. They keep the JVM alive while they work, and end soon afterwards. */
final class Threads {
  private static final Executor POOL =
      new ThreadPoolExecutor(
          0, Integer.MAX_VALUE, 1, TimeUnit.SECONDS, new SynchronousQueue<>(), Own::new);

  private Threads() {}

  static void run(Runnable task) {
    POOL.execute(task);
  }

  /** Returns an executor whose one thread starts with the first task, and lives until shutdown. */
  static ExecutorService single() {
    return Executors.newSingleThreadExecutor(Own::new);
  }

  /** Returns whether the caller is a handler or a callback. */
  static boolean isOwn() {
    return Thread.currentThread() instanceof Own;
  }

  private static final class Own extends Thread {
    Own(Runnable task) {
      super(null, task, "tidemill", 0, false);
      setName("tidemill-" + getId());
      setDaemon(false);
    }
  }
}
