import dev.tidemill.Client;
import dev.tidemill.ConsumeOptions;
import dev.tidemill.ConsumeOptions.Decision;
import dev.tidemill.Message;
import dev.tidemill.Received;
import java.util.concurrent.CompletableFuture;

/**
 * Copies COUNT records of a compacted topic, and skips one that has failed three times. Arguments:
 * FROM TO COUNT
 */
public final class Forward {
  private final CompletableFuture<Void> done = new CompletableFuture<>();
  private final Client client;
  private final String target;
  private int left;

  private Forward(Client client, String target, int count) {
    this.client = client;
    this.target = target;
    this.left = count;
  }

  private void finish() {
    if (--left == 0) {
      done.complete(null);
    }
  }

  private void forward(Received record) throws InterruptedException {
    var message = record.value() == null ? Message.tombstone() : Message.of(record.value());
    for (var header : record.proto().getHeadersList()) {
      message.header(header.getKey(), record.header(header.getKey()));
    }
    client.publish(target, message.key(record.key()));
    finish();
  }

  private Decision onError(Received record, Exception error, int attempt) {
    System.out.println("failed " + error.getMessage());
    if (attempt < 3) {
      return Decision.RETRY;
    }
    finish();
    return Decision.SKIP;
  }

  /** Runs until the last record, or until the consumer fails. */
  public static void main(String[] args) {
    try (var client = Client.connect()) {
      var program = new Forward(client, args[1], Integer.parseInt(args[2]));
      var options = ConsumeOptions.topics(args[0]).group(args[1]).onError(program::onError);
      try (var subscription = client.consume(options, program::forward)) {
        CompletableFuture.anyOf(program.done, subscription.done()).join();
      }
    }
  }
}
