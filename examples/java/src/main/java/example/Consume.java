package example;

import dev.tidemill.Client;
import dev.tidemill.ConsumeOptions;
import dev.tidemill.Received;
import dev.tidemill.Settings;
import java.io.IOException;

/** Prints a topic's records as key:value lines, as a member of a group. */
public final class Consume {
  private Consume() {}

  // begin
  static void consume(Client client, String topic, String group) throws InterruptedException {
    // On SIGTERM or Ctrl-C, the client finishes the running handler and commits.
    Runtime.getRuntime().addShutdownHook(new Thread(client::close));
    var options = ConsumeOptions.topics(topic).group(group);
    // A failed handler is retried by default, but a closed output does not come back.
    options.onError((record, error, attempt) -> ConsumeOptions.Decision.STOP);
    client.consume(options, Consume::print).await();
  }

  // end

  static void print(Received record) throws IOException {
    var fields = record.proto();
    System.out.print(
        fields.getKey().toStringUtf8() + ":" + fields.getValue().toStringUtf8() + "\n");
    if (System.out.checkError()) {
      throw new IOException("cannot write to standard output");
    }
  }

  /** Takes the server, the topic and the group. */
  public static void main(String[] args) throws InterruptedException {
    if (args.length != 3) {
      throw new IllegalArgumentException("usage: Consume SERVER TOPIC GROUP");
    }
    try (var client = Client.connect(new Settings().server(args[0]))) {
      consume(client, args[1], args[2]);
    }
  }
}
