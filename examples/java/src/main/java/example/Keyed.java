package example;

import dev.tidemill.Client;
import dev.tidemill.Job;
import dev.tidemill.Settings;
import dev.tidemill.WorkOptions;

/** Handles a FIFO queue's keys in parallel, and each key in order. */
public final class Keyed {
  private Keyed() {}

  static void apply(Job job) throws InterruptedException {
    Thread.sleep(10); // This stands for a call to a database.
    System.out.println(job.keyText() + " " + job.text());
  }

  static void work(Client client, String queue) throws InterruptedException {
    client.work(WorkOptions.queue(queue).concurrency(200).prefetch(600), Keyed::apply).await();
  }

  /** Takes the server and the queue. */
  public static void main(String[] args) throws InterruptedException {
    if (args.length != 2) {
      throw new IllegalArgumentException("usage: Keyed SERVER QUEUE");
    }
    try (var client = Client.connect(new Settings().server(args[0]))) {
      Runtime.getRuntime().addShutdownHook(new Thread(client::close));
      work(client, args[1]);
    }
  }
}
