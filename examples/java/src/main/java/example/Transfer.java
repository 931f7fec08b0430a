package example;

import dev.tidemill.Client;
import dev.tidemill.ConsumeOptions;
import dev.tidemill.Message;
import dev.tidemill.Received;
import dev.tidemill.Settings;
import dev.tidemill.Transformation.Output;
import java.util.List;

/** Turns each order "PAYER PAYEE CENTS" into a debit and a credit, exactly once. */
public final class Transfer {
  private Transfer() {}

  static List<Output> split(Received order) {
    String[] fields = order.text().split(" ");
    String cents = fields[2];
    return List.of(
        new Output("debits", Message.of(cents).key(fields[0])),
        new Output("credits", Message.of(cents).key(fields[1])));
  }

  static void transfer(Client client) throws InterruptedException {
    var options = ConsumeOptions.topics("bank-orders").group("transfers");
    client.transform(options, Transfer::split).await();
  }

  /** Takes the server. */
  public static void main(String[] args) throws InterruptedException {
    if (args.length == 0) {
      throw new IllegalArgumentException("usage: Transfer SERVER");
    }
    try (var client = Client.connect(new Settings().server(args[0]))) {
      Runtime.getRuntime().addShutdownHook(new Thread(client::close));
      transfer(client);
    }
  }
}
