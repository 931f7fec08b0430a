package conformance;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.protobuf.ByteString;
import dev.tidemill.Client;
import dev.tidemill.ConsumeOptions;
import dev.tidemill.Delivery;
import dev.tidemill.Job;
import dev.tidemill.Message;
import dev.tidemill.QueueOptions;
import dev.tidemill.Received;
import dev.tidemill.Subscription;
import dev.tidemill.TidemillException;
import dev.tidemill.TopicOptions;
import dev.tidemill.Transformation;
import dev.tidemill.WorkOptions;
import io.grpc.StatusRuntimeException;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Supplier;
import tidemill.v1.CommitRequest;
import tidemill.v1.MessagesGrpc;

/** The roles of the conformance program. */
final class Roles {
  private final Client client;
  private final Arguments arguments;
  private final Publishing publishing;
  private final BufferedReader input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
  private final AtomicInteger failures = new AtomicInteger();
  // Keeps SIGTERM from closing the client while the main thread is handing it something.
  private final ReentrantLock gate = new ReentrantLock(true);
  private boolean closed;

  Roles(Client client, Arguments arguments) {
    this.client = client;
    this.arguments = arguments;
    publishing = new Publishing(client, arguments);
  }

  void run() throws IOException, InterruptedException {
    switch (arguments.text("role")) {
      case "publish" -> publishing.run(input);
      case "create" -> create();
      case "consume" -> await(this::consume);
      case "work" -> await(this::work);
      case "transform" -> await(this::transform);
      case "errors" -> errors();
      case "bench" -> bench();
      default -> throw new IllegalArgumentException("unknown role " + arguments.text("role"));
    }
  }

  void close() {
    unlessClosed(() -> closed = true);
    if (arguments.has("close_timeout_ms")) {
      publishing.closeWithLimit();
    } else {
      publishing.close();
    }
  }

  /** Returns the action's result, or null if the program is stopping. */
  private <T> T unlessClosed(Supplier<T> action) {
    gate.lock();
    try {
      return closed ? null : action.get();
    } finally {
      gate.unlock();
    }
  }

  private void await(Supplier<Subscription> start) throws InterruptedException {
    Subscription subscription = unlessClosed(start);
    if (subscription != null) {
      subscription.await();
    }
  }

  private void create() {
    boolean keep = arguments.flag("keep_existing");
    if (arguments.has("queue")) {
      var queue = QueueOptions.queue(arguments.text("queue")).settings(arguments.map("settings"));
      client.createQueue(keep ? queue.keepExisting() : queue);
    } else {
      var topic = TopicOptions.topic(arguments.text("topic"), arguments.number("partitions", 1));
      topic.config(arguments.map("settings"));
      client.createTopic(keep ? topic.keepExisting() : topic);
    }
    new Event("created").print();
  }

  private ConsumeOptions inGroup(ConsumeOptions options) {
    options.group(arguments.text("group"));
    return arguments.flag("wait_for_creation") ? options.waitForCreation() : options;
  }

  private Subscription consume() {
    var options =
        arguments.has("pattern")
            ? ConsumeOptions.pattern(arguments.text("pattern"))
            : ConsumeOptions.topics(arguments.texts("topics"));
    options.onGap(
        g ->
            new Event("gap")
                .with("topic", g.getTopic())
                .with("partition", g.getPartition())
                .print());
    if (arguments.flag("skip")) {
      options.onError((record, error, attempt) -> ConsumeOptions.Decision.SKIP);
    }
    return client.consume(inGroup(options), this::handleRecord);
  }

  private void handleRecord(Received record) throws IOException, InterruptedException {
    sleep();
    if (shouldFail(record)) {
      new Event("failed").with(record).print();
      throw new IOException("the handler was told to fail");
    }
    new Event("handled").with(record).print();
  }

  private Subscription work() {
    var options = WorkOptions.queue(arguments.text("queue"));
    if (arguments.has("concurrency")) {
      options.concurrency(arguments.number("concurrency", 0));
    }
    if (arguments.has("lease_ms")) {
      options.lease(Duration.ofMillis(arguments.number("lease_ms", 0)));
    }
    if (arguments.flag("wait_for_creation")) {
      options.waitForCreation();
    }
    return client.work(options, this::handleJob);
  }

  private void handleJob(Job job) throws IOException, InterruptedException {
    new Event("started").with(job).print();
    try {
      sleep();
    } catch (InterruptedException cancelled) {
      new Event("cancelled").with(job).print();
      throw cancelled;
    }
    if (shouldFail(job)) {
      new Event("failed").with(job).print();
      if (arguments.flag("reject")) {
        throw new Job.Reject("the handler was told to reject");
      }
      throw new IOException("the handler was told to fail");
    }
    new Event("handled").with(job).print();
  }

  private void sleep() throws InterruptedException {
    TimeUnit.MILLISECONDS.sleep(arguments.number("handler_ms", 0));
  }

  private boolean shouldFail(Delivery item) {
    return arguments.has("fail_value")
        && Event.word(item).equals(arguments.text("fail_value"))
        && failures.getAndIncrement() < arguments.number("fail_times", Integer.MAX_VALUE);
  }

  private Subscription transform() {
    return client.transform(
        inGroup(ConsumeOptions.topics(arguments.text("from"))),
        arguments.text("transactional_id"),
        record -> {
          byte[] value = record.value();
          Message copy =
              (value == null ? Message.tombstone() : Message.of(value)).key(record.key());
          return List.of(new Transformation.Output(arguments.text("to"), copy));
        });
  }

  private void errors() throws IOException {
    var stub = MessagesGrpc.newBlockingStub(client.channel());
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      var event = new Event("status").with("name", line);
      try {
        stub.commit(CommitRequest.newBuilder().setToken(ByteString.copyFromUtf8(line)).build());
        event.with("grpc", 0);
      } catch (StatusRuntimeException failure) {
        event.with("grpc", failure.getStatus().getCode().value());
        event.with(TidemillException.from(failure));
      }
      event.print();
    }
  }

  private void bench() throws InterruptedException {
    String topic = arguments.text("topic");
    int records = arguments.number("records", 0);
    byte[] value = new byte[arguments.number("size", 0)];
    Arrays.fill(value, (byte) 'x');
    var failure = new AtomicReference<Throwable>();
    long start = System.nanoTime();
    for (int i = 0; i < records; i++) {
      client
          .publishAsync(topic, Message.of(value).key("key-" + i))
          .whenComplete((written, error) -> failure.compareAndSet(null, error));
    }
    client.flush();
    long published = System.nanoTime();
    if (failure.get() != null) {
      throw TidemillException.from(failure.get());
    }
    var seen = new AtomicInteger();
    var end = new CompletableFuture<Long>();
    Subscription consumer =
        client.consume(
            topic,
            arguments.text("group"),
            record -> {
              if (seen.incrementAndGet() == records) {
                end.complete(System.nanoTime());
              }
            });
    end.thenRun(consumer::stop);
    consumer.await();
    if (end.isDone()) {
      new Event("rate")
          .with("publish", records * 1e9 / (published - start))
          .with("consume", records * 1e9 / (end.join() - published))
          .print();
    }
  }
}
