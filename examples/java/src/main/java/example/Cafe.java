package example;

import dev.tidemill.Client;
import dev.tidemill.Handler;
import dev.tidemill.Job;
import dev.tidemill.Message;
import dev.tidemill.Received;
import dev.tidemill.WorkOptions;
import java.util.List;

/** A producer, a consumer and a worker, which connect through the environment. */
public final class Cafe {
  private Cafe() {}

  static void order(Client client) throws InterruptedException {
    for (var order : List.of(Message.of("tea").key("alice"), Message.of("soup").key("bob"))) {
      var written = client.publish("cafe-orders", order);
      System.out.println("stored at offset " + written.offset());
    }
  }

  static void dispatch(Client client) throws InterruptedException {
    Handler<Received> handle = record -> client.send("cafe-drinks", Message.of(record.value()));
    client.consume("cafe-orders", "cafe-counter", handle).await();
  }

  static void brew(Client client) throws InterruptedException {
    Handler<Job> handle =
        job -> {
          if (!List.of("tea", "coffee").contains(job.text())) {
            throw new Job.Reject("not on the menu");
          }
          System.out.println("brewing " + job.text());
        };
    client.work(WorkOptions.queue("cafe-drinks").concurrency(8), handle).await();
  }

  /** Takes the role. */
  public static void main(String[] args) throws InterruptedException {
    try (var client = Client.connect()) {
      Runtime.getRuntime().addShutdownHook(new Thread(client::close));
      switch (String.join(" ", args)) {
        case "order" -> order(client);
        case "dispatch" -> dispatch(client);
        case "brew" -> brew(client);
        default -> throw new IllegalArgumentException("usage: Cafe order|dispatch|brew");
      }
    }
  }
}
