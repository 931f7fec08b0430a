package conformance;

import dev.tidemill.Client;
import dev.tidemill.ConsumeOptions;
import dev.tidemill.ConsumeOptions.Decision;
import dev.tidemill.Message;
import dev.tidemill.ReadOptions;
import dev.tidemill.Received;
import dev.tidemill.RecordReader;
import dev.tidemill.Subscription;
import dev.tidemill.Transformation.Output;
import java.io.BufferedReader;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.List;
import java.util.OptionalLong;
import java.util.concurrent.atomic.AtomicInteger;
import tidemill.v1.ConsumedGap;

/** The roles "consume", "transform" and "read". */
final class Consuming {
  private final Client client;
  private final Arguments arguments;
  private final Script script;
  private final AtomicInteger running = new AtomicInteger();

  Consuming(Client client, Arguments arguments) {
    this.client = client;
    this.arguments = arguments;
    script = new Script(arguments);
  }

  Subscription consume(BufferedReader input) {
    int[] paused = arguments.numbers("paused");
    if (paused.length > 0) {
      client.pause(arguments.text("group"), arguments.texts("topics")[0], paused);
    }
    if (arguments.flag("commands")) {
      new Thread(() -> input.lines().map(Arguments::parse).forEach(this::obey)).start();
    }
    var options =
        arguments.has("pattern")
            ? ConsumeOptions.pattern(arguments.text("pattern"))
            : ConsumeOptions.topics(arguments.texts("topics"));
    configure(options);
    return arguments.has("batch_size")
        ? client.consumeBatches(options, this::handle)
        : client.consume(options, record -> handle(List.of(record)));
  }

  Subscription transform() {
    var options = ConsumeOptions.topics(arguments.text("from"));
    configure(options);
    return arguments.has("transactional_id")
        ? client.transform(options, arguments.text("transactional_id"), this::copy)
        : client.transform(options, this::copy);
  }

  RecordReader openReader() {
    var options = ReadOptions.topic(arguments.text("topic")).onGap(Consuming::printGap);
    arguments.ifNumber("partition", options::partition);
    arguments.ifLong("offset", options::offset);
    arguments.ifLong("since_ms", ms -> options.startAt(Instant.ofEpochMilli(ms)));
    arguments.ifFlag("latest", options::startAtLatest);
    arguments.ifFlag("until_end", options::untilEnd);
    arguments.ifLong("until_ms", ms -> options.untilTime(Instant.ofEpochMilli(ms)));
    arguments.ifFlag("report_caught_up", () -> options.onCaughtUp(new Event("caught_up")::print));
    return client.read(options);
  }

  void read(RecordReader reader) {
    try (reader) {
      var records = reader.iterator();
      int limit = arguments.number("limit", Integer.MAX_VALUE);
      for (int count = 0; count < limit && records.hasNext(); count++) {
        Received record = records.next();
        new Event("record").with(record).withHeaders(record).print();
      }
    }
    new Event("end").print();
  }

  private void configure(ConsumeOptions options) {
    options.group(arguments.text("group")).onGap(Consuming::printGap);
    arguments.ifText("instance", options::instance);
    arguments.ifFlag("wait_for_creation", options::waitForCreation);
    arguments.ifFlag("skip", () -> options.onError(deciding(Decision.SKIP)));
    arguments.ifFlag("retry", () -> options.onError(deciding(Decision.RETRY)));
    arguments.ifNumber("concurrency", options::concurrency);
    arguments.ifNumber("batch_size", options::batchSize);
    arguments.ifNumber("batch_wait_ms", ms -> options.batchWait(Duration.ofMillis(ms)));
    arguments.ifText("dead_letter_topic", options::deadLetterTopic);
    arguments.ifLong("give_up_after_ms", ms -> options.giveUpAfter(Duration.ofMillis(ms)));
    arguments.ifNumber("max_attempts", options::maxAttempts);
    arguments.ifText("name", options::name);
    arguments.ifFlag("at_most_once", options::atMostOnce);
    arguments.ifFlag("cancel_on_loss", options::cancelOnLoss);
    if (arguments.has("starts")) {
      options.onAssigned(this::start);
    }
  }

  private ConsumeOptions.ErrorCallback deciding(Decision decision) {
    return (record, error, attempt) -> {
      if (arguments.text("role").equals("transform")) {
        var event = new Event("callback").with("offset", record.offset()).with("attempt", attempt);
        event.with("message", error.getMessage()).print();
      }
      return decision;
    };
  }

  private OptionalLong start(String topic, int partition, long offset) {
    var event = new Event("assigned").with("topic", topic).with("partition", partition);
    event.with("offset", offset).print();
    return arguments.item("starts", partition);
  }

  private List<Output> copy(Received record) throws IOException, InterruptedException {
    followScript(List.of(record));
    byte[] value = record.value();
    if (script.contains(List.of(record), "grow_value")) {
      int length = value.length;
      value = Arrays.copyOf(value, Math.max(length, arguments.number("grow_size", 0)));
      Arrays.fill(value, length, value.length, (byte) ' ');
    }
    return List.of(new Output(arguments.text("to"), Message.of(value).key(record.key())));
  }

  private void handle(List<Received> records) throws IOException, InterruptedException {
    int now = running.incrementAndGet();
    try {
      if (arguments.flag("report_starts")) {
        new Event("started").withPlace(records.get(0)).with("running", now).print();
      }
      followScript(records);
      for (Received record : arguments.has("forward_to") ? records : List.<Received>of()) {
        Message copy = Message.of(record.value()).key(record.key());
        client.publishAsync(arguments.text("forward_to"), copy);
      }
      if (arguments.has("batch_size")) {
        new Event("batch").withPlace(records.get(0)).with("count", records.size()).print();
      }
      records.forEach(record -> new Event("handled").with(record).print());
    } finally {
      running.decrementAndGet();
    }
  }

  /** Sleeps, and fails if the arguments say so. */
  private void followScript(List<Received> records) throws IOException, InterruptedException {
    sleep(records);
    if (script.contains(records, "crash_value")) {
      throw new StackOverflowError("the handler was told to crash");
    } else if (arguments.has("fail_file") && Files.exists(Path.of(arguments.text("fail_file")))) {
      new Event("failed").with(records.get(0)).print();
      throw new IOException("the handler was told to fail while a file exists");
    }
    for (Received record : records) {
      if (script.shouldFail(record)) {
        new Event("failed").with(record).print();
        script.fail();
      }
    }
  }

  private void sleep(List<Received> records) throws InterruptedException {
    try {
      script.sleep(records);
    } catch (InterruptedException cancelled) {
      new Event("cancelled").withPlace(records.get(0)).print();
      throw cancelled;
    }
  }

  private void obey(Arguments command) {
    String group = arguments.text("group");
    int[] partitions = command.numbers("partitions");
    switch (command.text("command")) {
      case "pause" -> {
        client.pause(group, command.text("topic"), partitions);
        new Event("paused").print();
      }
      case "resume" -> {
        client.resume(group, command.text("topic"), partitions);
        new Event("resumed").print();
      }
      default -> throw new IllegalArgumentException("unknown command " + command.text("command"));
    }
  }

  private static void printGap(ConsumedGap gap) {
    new Event("gap").with("topic", gap.getTopic()).with("partition", gap.getPartition()).print();
  }
}
