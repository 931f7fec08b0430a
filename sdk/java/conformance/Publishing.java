package conformance;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.tidemill.Client;
import dev.tidemill.Message;
import dev.tidemill.TidemillException;
import dev.tidemill.Written;
import java.io.BufferedReader;
import java.io.IOException;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import java.util.concurrent.locks.ReentrantLock;

/** The role "publish". */
final class Publishing {
  private final Client client;
  private final Arguments arguments;
  private final Semaphore reported = new Semaphore(0);
  // The main thread holds it while it hands a record to the client. It guards `started`.
  private final ReentrantLock gate = new ReentrantLock(true);
  private int started;
  private volatile boolean closing;
  private byte[] buffer = new byte[0];

  Publishing(Client client, Arguments arguments) {
    this.client = client;
    this.arguments = arguments;
  }

  void run(BufferedReader input) throws IOException, InterruptedException {
    if (arguments.flag("atomic")) {
      publishAtomic(input.lines().map(Arguments::parse).toList());
      return;
    } else if (arguments.has("flood_queue")) {
      new Thread(this::flood).start();
    }
    for (String line = input.readLine(); line != null && !closing; line = input.readLine()) {
      var item = Arguments.parse(line);
      gate.lock();
      try {
        var result = write(message(item));
        Arrays.fill(buffer, (byte) '#');
        if (!arguments.flag("unobserved")) {
          result.whenComplete((written, failure) -> {
            report(item, written, failure);
            reported.release();
          });
          started++;
        }
      } catch (IllegalStateException closed) {
        rethrowUnlessClosing(closed);
      } finally {
        gate.unlock();
      }
    }
  }

  /** Closes the client with any time limit, and writes every result before the event "closed". */
  synchronized void closeAndReport() {
    if (closing) {
      return;
    }
    closing = true;
    boolean ok = true;
    try {
      client.closeWithin(
          Duration.ofMillis(arguments.number("close_timeout_ms", Integer.MAX_VALUE)));
    } catch (TidemillException error) {
      System.err.println(error.getMessage());
      ok = false;
    }
    awaitResults();
    new Event("closed").with("ok", ok).print();
  }

  void close() {
    closing = true;
    client.close();
    awaitResults();
  }

  private void publishAtomic(List<Arguments> items) throws InterruptedException {
    var messages = items.stream().map(this::message).toList();
    try {
      var results = client.publishAtomic(arguments.text("topic"), messages).iterator();
      items.forEach(item -> report(item, results.next(), null));
    } catch (TidemillException error) {
      items.forEach(item -> report(item, null, error));
    }
  }

  private void awaitResults() {
    gate.lock();
    try {
      reported.acquireUninterruptibly(started);
      started = 0;
    } finally {
      gate.unlock();
    }
  }

  private void flood() {
    Message large = Message.of(new byte[1 << 20]);
    try {
      while (!closing) {
        if (!client.sendAsync(arguments.text("flood_queue"), large).isCompletedExceptionally()) {
          new Event("flooded").print();
        }
      }
    } catch (IllegalStateException closed) {
      rethrowUnlessClosing(closed);
    }
  }

  private void rethrowUnlessClosing(IllegalStateException error) {
    if (!closing) {
      throw error;
    }
  }

  private Message message(Arguments item) {
    byte[] text = item.text("value").getBytes(UTF_8);
    int size = Math.max(text.length, item.number("size", 0));
    // The library takes whole arrays, so only values of the same size can share one.
    buffer = buffer.length == size ? buffer : new byte[size];
    System.arraycopy(text, 0, buffer, 0, text.length);
    Arrays.fill(buffer, text.length, size, (byte) ' ');
    Message message = Message.of(buffer).key(item.text("key"));
    item.ifText("idempotency_key", message::idempotencyKey);
    if (arguments.has("partition")) {
      message.partition(arguments.number("partition", 0));
    }
    return arguments.has("traceparent")
        ? message.traceparent(arguments.text("traceparent"))
        : message;
  }

  private CompletableFuture<Written> write(Message message) {
    return arguments.has("queue")
        ? client.sendAsync(arguments.text("queue"), message)
        : client.publishAsync(arguments.text("topic"), message);
  }

  private void report(Arguments item, Written written, Throwable failure) {
    var event = new Event("result").with("id", item.fields().get("id").getAsNumber());
    if (failure == null) {
      event.with("outcome", "written");
      event.with("partition", written.partition()).with("offset", written.offset());
    } else {
      var error = TidemillException.from(failure);
      event.with("outcome", error.outcomeUnknown() ? "unknown" : "not_written").with(error);
    }
    event.print();
  }
}
