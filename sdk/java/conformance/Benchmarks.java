package conformance;

import dev.tidemill.Client;
import dev.tidemill.Job;
import dev.tidemill.Message;
import dev.tidemill.Subscription;
import dev.tidemill.TidemillException;
import dev.tidemill.WorkOptions;
import dev.tidemill.Written;
import java.util.Arrays;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BiConsumer;

/** The roles "bench" and "bench_work". */
final class Benchmarks {
  private final Client client;
  private final Arguments arguments;
  private final int records;
  private final int warmup;

  /** The time and the process's CPU time, or the differences of both, in nanoseconds. */
  private record Clocks(long wall, long cpu) {
    static Clocks now() {
      long cpu = ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
      return new Clocks(System.nanoTime(), cpu);
    }

    Clocks elapsed() {
      Clocks now = now();
      return new Clocks(now.wall - wall, now.cpu - cpu);
    }
  }

  Benchmarks(Client client, Arguments arguments) {
    this.client = client;
    this.arguments = arguments;
    records = arguments.number("records", 0);
    warmup = arguments.number("warmup", 0);
  }

  void bench() throws InterruptedException {
    String phase = arguments.text("phase");
    if (phase != null && !phase.equals("publish") && !phase.equals("consume")) {
      throw new IllegalArgumentException(
          "invalid phase " + phase + ": expected publish or consume");
    }
    Clocks publishing = "consume".equals(phase) ? null : publish();
    Clocks consuming = "publish".equals(phase) ? null : consume();
    if (consuming == null && !"publish".equals(phase)) {
      // SIGTERM has stopped the consumer.
      return;
    }
    var event =
        new Event("rate").with("publish", rate(publishing)).with("consume", rate(consuming));
    if (phase != null) {
      event.with("cpu_us", (publishing == null ? consuming : publishing).cpu() / 1e3 / records);
    }
    event.print();
  }

  void benchWork(WorkOptions options) throws InterruptedException {
    var script = new Script(arguments);
    var last = new ConcurrentHashMap<String, Long>();
    var outOfOrder = new AtomicInteger();
    var seen = new AtomicInteger();
    var start = new CompletableFuture<Long>();
    var end = new CompletableFuture<Long>();
    Subscription worker =
        client.work(
            options,
            job -> {
              start.complete(System.nanoTime());
              script.sleep();
              long number = number(job);
              Long previous = last.put(job.keyText(), number);
              if (previous != null && previous >= number) {
                outOfOrder.incrementAndGet();
              }
              if (seen.incrementAndGet() == records) {
                end.complete(System.nanoTime());
              }
            });
    if (runUntil(end, worker)) {
      var event = new Event("rate").with("work", records * 1e9 / (end.join() - start.join()));
      event.with("out_of_order", outOfOrder.get()).print();
    }
  }

  private Clocks publish() throws InterruptedException {
    publish(0, warmup);
    Clocks start = startMeasuring();
    publish(warmup, warmup + records);
    return start.elapsed();
  }

  private void publish(int from, int to) throws InterruptedException {
    String topic = arguments.text("topic");
    byte[] value = new byte[arguments.number("size", 0)];
    Arrays.fill(value, (byte) 'x');
    var failure = new AtomicReference<Throwable>();
    BiConsumer<Written, Throwable> check = (written, error) -> failure.compareAndSet(null, error);
    for (int i = from; i < to; i++) {
      client.publishAsync(topic, Message.of(value).key("key-" + i)).whenComplete(check);
    }
    client.flush();
    if (failure.get() != null) {
      throw TidemillException.from(failure.get());
    }
  }

  /** Returns null if the consumer is stopped first. */
  private Clocks consume() throws InterruptedException {
    var start = new AtomicReference<>(warmup == 0 ? startMeasuring() : null);
    var seen = new AtomicInteger();
    var end = new CompletableFuture<Clocks>();
    Subscription consumer =
        client.consume(
            arguments.text("topic"),
            arguments.text("group"),
            record -> {
              int count = seen.incrementAndGet();
              if (count == warmup) {
                start.set(startMeasuring());
              } else if (count == warmup + records) {
                end.complete(start.get().elapsed());
              }
            });
    return runUntil(end, consumer) ? end.join() : null;
  }

  private Clocks startMeasuring() {
    if (arguments.has("phase")) {
      new Event("measuring").print();
    }
    return Clocks.now();
  }

  private double rate(Clocks elapsed) {
    return elapsed == null ? 0 : records * 1e9 / elapsed.wall();
  }

  /** Returns false if the subscription stops before the end. */
  private static boolean runUntil(CompletableFuture<?> end, Subscription subscription)
      throws InterruptedException {
    end.thenRun(subscription::stop);
    subscription.await();
    return end.isDone();
  }

  private static long number(Job job) {
    String body = job.text();
    int digits = (int) body.chars().takeWhile(c -> c >= '0' && c <= '9').count();
    return Long.parseLong(body, 0, digits, 10);
  }
}
