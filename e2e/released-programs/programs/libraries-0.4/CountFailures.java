import dev.tidemill.Client;
import dev.tidemill.ConsumeOptions;
import dev.tidemill.ConsumeOptions.Decision;
import dev.tidemill.Received;
import java.io.IOException;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/**
 * Stores COUNT records in a database, and skips one that has failed eight times. Arguments: TOPIC
 * GROUP COUNT
 *
 * <p>It counts the failures since its last success. The database goes down after 100 records, until
 * one has failed four times.
 */
public final class CountFailures {
  private final Map<String, Integer> refusals = new HashMap<>();
  private final CompletableFuture<Void> done = new CompletableFuture<>();
  private final int count;
  private int finished;
  private int failures;

  private CountFailures(int count) {
    this.count = count;
  }

  private void store(String value) throws IOException, InterruptedException {
    if (finished >= 100 && !refusals.containsValue(4)) {
      refusals.merge(value, 1, Integer::sum);
      throw new IOException("the database is down");
    }
    Thread.sleep(2);
  }

  private void finish(String event, Received record) {
    System.out.println(event + " " + record.text());
    failures = 0;
    if (++finished == count) {
      done.complete(null);
    }
  }

  private void handle(Received record) throws IOException, InterruptedException {
    store(record.text());
    finish("stored", record);
  }

  private Decision onError(Received record, Exception error, int attempt) {
    System.out.println("failed " + error.getMessage());
    if (++failures < 8) {
      return Decision.RETRY;
    }
    finish("skipped", record);
    return Decision.SKIP;
  }

  /** Runs until the last record, or until the consumer fails. */
  public static void main(String[] args) {
    var program = new CountFailures(Integer.parseInt(args[2]));
    var options = ConsumeOptions.topics(args[0]).group(args[1]).onError(program::onError);
    try (var client = Client.connect();
        var subscription = client.consume(options, program::handle)) {
      CompletableFuture.anyOf(program.done, subscription.done()).join();
    }
  }
}
