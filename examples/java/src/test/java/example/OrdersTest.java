package example;

import static org.junit.jupiter.api.Assertions.assertEquals;

import dev.tidemill.Message;
import dev.tidemill.testing.TestCluster;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;

/** Needs the binary in TIDEMILL_BIN or on the PATH. */
class OrdersTest {
  @Test
  void anOrderReachesItsConsumer() throws Exception {
    try (var cluster = TestCluster.start();
        var client = cluster.connect()) {
      client.createTopic("orders", 1);
      client.publish("orders", Message.of("book").key("alice"));

      var received = new CompletableFuture<String>();
      client.consume(
          "orders", "billing", record -> received.complete(record.keyText() + ":" + record.text()));
      assertEquals("alice:book", received.get(2, TimeUnit.MINUTES));
    }
  }
}
