package example;

import dev.tidemill.Client;
import dev.tidemill.Job;
import dev.tidemill.Settings;
import dev.tidemill.WorkOptions;

/** Prints the messages of a queue, and fails on those that are not UTF-8. */
public final class Worker {
  private Worker() {}

  static void printBody(Job job) {
    if (!job.proto().getBody().isValidUtf8()) {
      // The queue delivers the message again.
      throw new IllegalArgumentException("the body is not utf-8");
    }
    System.out.println(job.text());
  }

  static void work(Client client, String queue) throws InterruptedException {
    // On SIGTERM or Ctrl-C, the client waits for the running handlers.
    Runtime.getRuntime().addShutdownHook(new Thread(client::close));
    client.work(WorkOptions.queue(queue).concurrency(8), Worker::printBody).await();
  }

  /** Takes the server and the queue. */
  public static void main(String[] args) throws InterruptedException {
    if (args.length != 2) {
      throw new IllegalArgumentException("usage: Worker SERVER QUEUE");
    }
    try (var client = Client.connect(new Settings().server(args[0]))) {
      work(client, args[1]);
    }
  }
}
