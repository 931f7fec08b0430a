package example;

import dev.tidemill.Client;
import dev.tidemill.Message;
import dev.tidemill.Received;
import dev.tidemill.Settings;
import java.util.Objects;

/** Prints a topic's numbers, and copies other records to TOPIC-dead. */
public final class DeadLetters {
  private DeadLetters() {}

  static void handle(Client client, Received record) throws InterruptedException {
    try {
      System.out.println("processed " + Double.parseDouble(Objects.toString(record.text(), "")));
    } catch (NumberFormatException error) {
      var dead = record.value() == null ? Message.tombstone() : Message.of(record.value());
      for (var header : record.proto().getHeadersList()) {
        dead.header(header.getKey(), header.getValue().toByteArray());
      }
      String origin = record.topic() + "/" + record.partition() + "@" + record.offset();
      dead.key(record.key()).header("origin", origin).header("error", "%.1000s".formatted(error));
      client.publish(record.topic() + "-dead", dead);
      System.out.println("skipped " + origin);
    }
  }

  /** Takes the server, the topic and the group. */
  public static void main(String[] args) throws InterruptedException {
    if (args.length != 3) {
      throw new IllegalArgumentException("usage: DeadLetters SERVER TOPIC GROUP");
    }
    try (var client = Client.connect(new Settings().server(args[0]))) {
      Runtime.getRuntime().addShutdownHook(new Thread(client::close));
      client.consume(args[1], args[2], record -> handle(client, record)).await();
    }
  }
}
