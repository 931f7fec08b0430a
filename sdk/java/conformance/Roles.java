package conformance;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.protobuf.ByteString;
import dev.tidemill.Client;
import dev.tidemill.Job;
import dev.tidemill.QueueOptions;
import dev.tidemill.RecordReader;
import dev.tidemill.Subscription;
import dev.tidemill.TidemillException;
import dev.tidemill.TopicOptions;
import dev.tidemill.WorkOptions;
import io.grpc.StatusRuntimeException;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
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
  private final Consuming consuming;
  private final Script script;
  // Keeps SIGTERM from closing the client while the main thread is handing it something.
  private final ReentrantLock gate = new ReentrantLock(true);
  private boolean closed;

  Roles(Client client, Arguments arguments) {
    this.client = client;
    this.arguments = arguments;
    publishing = new Publishing(client, arguments);
    consuming = new Consuming(client, arguments);
    script = new Script(arguments);
  }

  void run() throws IOException, InterruptedException {
    switch (arguments.text("role")) {
      case "publish" -> publishing.run(input);
      case "create" -> create();
      case "consume" -> await(() -> consuming.consume(input));
      case "read" -> read();
      case "work" -> await(() -> client.work(workOptions(), this::handleJob));
      case "transform" -> await(consuming::transform);
      case "errors" -> errors();
      case "bench" -> new Benchmarks(client, arguments).bench();
      case "bench_work" -> new Benchmarks(client, arguments).benchWork(workOptions());
      default -> throw new IllegalArgumentException("unknown role " + arguments.text("role"));
    }
  }

  void close() {
    unlessClosed(() -> closed = true);
    if (arguments.has("close_timeout_ms") || arguments.flag("unobserved")) {
      publishing.closeAndReport();
    } else {
      publishing.close();
    }
  }

  void reportCounters() {
    if (arguments.flag("report_counters")) {
      new Event("counters").with(client.counters()).print();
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
      arguments.ifNumber("partitions", queue::partitions);
      client.createQueue(keep ? queue.keepExisting() : queue);
    } else {
      var topic = TopicOptions.topic(arguments.text("topic"), arguments.number("partitions", 1));
      topic.config(arguments.map("settings"));
      client.createTopic(keep ? topic.keepExisting() : topic);
    }
    new Event("created").print();
  }

  private void read() {
    RecordReader reader = unlessClosed(consuming::openReader);
    if (reader != null) {
      consuming.read(reader);
    }
  }

  private WorkOptions workOptions() {
    var options = WorkOptions.queue(arguments.text("queue"));
    arguments.ifNumber("concurrency", options::concurrency);
    arguments.ifNumber("prefetch", options::prefetch);
    arguments.ifText("name", options::name);
    arguments.ifNumber("lease_ms", ms -> options.lease(Duration.ofMillis(ms)));
    arguments.ifFlag("wait_for_creation", options::waitForCreation);
    return options;
  }

  private void handleJob(Job job) throws IOException, InterruptedException {
    new Event("started").with(job).print();
    try {
      script.sleep();
    } catch (InterruptedException cancelled) {
      new Event("cancelled").with(job).print();
      throw cancelled;
    }
    if (script.shouldFail(job)) {
      new Event("failed").with(job).print();
      script.fail();
    }
    new Event("handled").with(job).print();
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
}
