package example;

import dev.tidemill.Client;
import dev.tidemill.ConsumeOptions;
import dev.tidemill.Job;
import dev.tidemill.Received;
import dev.tidemill.Settings;
import java.time.Duration;
import java.util.List;
import java.util.Objects;

/** Handles a topic's numbers in batches, and moves other records to TOPIC-dead. */
public final class Loader {
  private Loader() {}

  static double parse(Received record) {
    try {
      return Double.parseDouble(Objects.toString(record.text(), ""));
    } catch (NumberFormatException error) {
      throw new Job.Reject("not a number");
    }
  }

  static void store(List<Received> records) {
    List<Double> rows = records.stream().map(Loader::parse).toList();
    // Store the rows in one transaction here.
    rows.forEach(value -> System.out.println("stored " + value));
  }

  static void load(Client client, String topic, String group) throws InterruptedException {
    var options =
        ConsumeOptions.topics(topic)
            .group(group)
            .batchSize(1000)
            .batchWait(Duration.ofMillis(200))
            .concurrency(8)
            .deadLetterTopic(topic + "-dead");
    client.consumeBatches(options, Loader::store).await();
  }

  /** Takes the server, the topic and the group. */
  public static void main(String[] args) throws InterruptedException {
    if (args.length != 3) {
      throw new IllegalArgumentException("usage: Loader SERVER TOPIC GROUP");
    }
    try (var client = Client.connect(new Settings().server(args[0]))) {
      Runtime.getRuntime().addShutdownHook(new Thread(client::close));
      load(client, args[1], args[2]);
    }
  }
}
