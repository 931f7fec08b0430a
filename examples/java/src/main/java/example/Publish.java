package example;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.tidemill.Client;
import dev.tidemill.Message;
import dev.tidemill.Settings;
import dev.tidemill.TidemillException;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;

/** Publishes key:value lines from standard input as they arrive. */
public final class Publish {
  private Publish() {}

  // begin
  static void publish(Client client, String topic, BufferedReader lines) throws IOException {
    for (String line = lines.readLine(); line != null; line = lines.readLine()) {
      // The client collects these calls into requests, and retries them without duplicates.
      client.publishAsync(topic, parse(line)).exceptionally(Publish::exit);
    }
  }

  // end

  static Message parse(String line) {
    String[] parts = line.split(":", 2);
    if (parts.length != 2) {
      throw new IllegalArgumentException("expected key:value, got " + line);
    }
    return Message.of(parts[1]).key(parts[0]);
  }

  static <T> T exit(Throwable failure) {
    var error = TidemillException.from(failure);
    String outcome = error.outcomeUnknown() ? "may not be written" : "is not written";
    System.err.println("error: a record " + outcome + ": " + error.getMessage());
    System.exit(1);
    return null;
  }

  /** Takes the server and the topic. */
  public static void main(String[] args) throws IOException {
    if (args.length != 2) {
      throw new IllegalArgumentException("usage: Publish SERVER TOPIC");
    }
    // Closing the client waits for all records.
    try (var client = Client.connect(new Settings().server(args[0]))) {
      publish(client, args[1], new BufferedReader(new InputStreamReader(System.in, UTF_8)));
    }
  }
}
