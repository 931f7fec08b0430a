package shop;

import dev.tidemill.Client;
import dev.tidemill.Message;
import dev.tidemill.Written;
import java.io.IOException;
import java.io.InputStream;
import org.springframework.http.HttpStatus;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ResponseStatusException;

@RestController
class Orders {
  private static final int MAX_BYTES = 100_000;

  private final Client client;

  Orders(Client client) {
    this.client = client;
  }

  // Responds with the partition and the offset once the record is durable.
  @PostMapping("/orders")
  Written place(InputStream body) throws IOException, InterruptedException {
    byte[] order = body.readNBytes(MAX_BYTES + 1);
    if (order.length > MAX_BYTES) {
      throw new ResponseStatusException(HttpStatus.CONTENT_TOO_LARGE);
    }
    return client.publish("orders", Message.of(order));
  }
}
