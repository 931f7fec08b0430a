package example;

import dev.tidemill.Client;
import dev.tidemill.ConsumeOptions;
import dev.tidemill.Job;
import dev.tidemill.Received;
import dev.tidemill.Settings;
import java.util.Objects;

/** Prints a topic's numbers, and moves other records to TOPIC-dead. */
public final class DeadLetters {
  private DeadLetters() {}

  static void handle(Received record) {
    try {
      System.out.println("processed " + Double.parseDouble(Objects.toString(record.text(), "")));
    } catch (NumberFormatException error) {
      throw new Job.Reject("not a number");
    }
  }

  static void consume(Client client, String topic, String group) throws InterruptedException {
    var options = ConsumeOptions.topics(topic).group(group).deadLetterTopic(topic + "-dead");
    client.consume(options, DeadLetters::handle).await();
  }

  /** Takes the server, the topic and the group. */
  public static void main(String[] args) throws InterruptedException {
    if (args.length != 3) {
      throw new IllegalArgumentException("usage: DeadLetters SERVER TOPIC GROUP");
    }
    try (var client = Client.connect(new Settings().server(args[0]))) {
      Runtime.getRuntime().addShutdownHook(new Thread(client::close));
      consume(client, args[1], args[2]);
    }
  }
}
