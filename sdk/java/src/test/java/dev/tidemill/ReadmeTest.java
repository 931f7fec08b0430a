package dev.tidemill;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.tidemill.Transformation.Output;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.OptionalLong;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.regex.Pattern;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;

/** Runs the examples that the README includes from this file. */
@Timeout(300)
@ExtendWith(SharedCluster.class)
class ReadmeTest {
  private final Client client = SharedCluster.connect();

  private static final class Database {
    final BlockingQueue<String> rows = new LinkedBlockingQueue<>();
    final Map<Integer, Long> positions = new ConcurrentHashMap<>();

    OptionalLong nextPosition(int partition) {
      return OptionalLong.of(positions.getOrDefault(partition, 0L));
    }

    void store(Received record, long next) {
      positions.put(record.partition(), next);
      rows.add(record.text());
    }
  }

  @AfterEach
  void close() {
    client.close();
  }

  @Test
  void theReadmeShowsThisCode() throws IOException {
    Path root = Path.of(System.getProperty("basedir"));
    String source = Files.readString(root.resolve("src/test/java/dev/tidemill/ReadmeTest.java"));
    var included = Pattern.compile("ReadmeTest.java -->\n```java\n([^`]*)```");
    var blocks = included.matcher(Files.readString(root.resolve("README.md"))).results().toList();
    assertFalse(blocks.isEmpty());
    blocks.forEach(block -> assertTrue(source.contains(block.group(1).indent(4)), block.group(1)));
  }

  private Written pay(String requestId) throws InterruptedException {
    var written = client.publish("payments", Message.of("paid").idempotencyKey(requestId));
    return written;
  }

  @Test
  void aRepeatedRequestIsStoredOnce() throws InterruptedException {
    client.createTopic("payments", 1, Map.of("dedup.window.ms", "600000"));
    assertEquals(pay("first"), pay("first"));
    assertEquals(1, pay("second").offset());
  }

  @Test
  void allRecordsAreWrittenOrNone() throws InterruptedException {
    client.createTopic("events", 4, Map.of("cleanup.policy", "compact"));
    var invalid = List.of(Message.of("valid").key("k"), Message.of("without a key"));
    assertThrows(TidemillException.class, () -> client.publishAtomic("events", invalid));
    var order = Message.of("placed").key("order-7");
    var stock = Message.of("reserved").key("item-3");
    client.publishAtomic("events", List.of(order, stock));
    var stored = SharedCluster.texts(client, "events").stream().sorted();
    assertEquals(List.of("placed", "reserved"), stored.toList());
  }

  private static void follow(Client client, Database database) {
    var options = ConsumeOptions.topics("entries").group("ledger");
    options.onAssigned((topic, partition, offset) -> database.nextPosition(partition));
    client.consume(options, record -> database.store(record, record.position() + 1));
  }

  @Test
  void theDatabaseDecidesWhereAPartitionStarts() throws InterruptedException {
    client.createTopic("entries", 1);
    List.of("a", "b", "c").forEach(value -> client.publishAsync("entries", Message.of(value)));
    client.flush();
    var database = new Database();
    // The first start is after the group's offset, and the second one before it.
    for (String rest : List.of("c", "bc")) {
      database.positions.put(0, 3L - rest.length());
      try (var instance = SharedCluster.connect()) {
        follow(instance, database);
        for (String expected : rest.split("")) {
          assertEquals(expected, database.rows.take());
        }
      }
    }
  }

  @Test
  void aTransformationWritesItsOutputs() throws InterruptedException {
    List.of("words", "words-dead", "shouts").forEach(topic -> client.createTopic(topic, 1));
    client.publish("words", Message.of("hello"));
    var options = ConsumeOptions.topics("words").group("shouter").deadLetterTopic("words-dead");
    client.transform(
        options, word -> List.of(new Output("shouts", Message.of(word.text().toUpperCase()))));
    assertEquals("HELLO", client.read(ReadOptions.topic("shouts")).iterator().next().text());
    client.close();
    assertEquals(2, client.counters().published());
  }

  @Test
  void aReplayHasTheRecordsOfItsPeriod() throws InterruptedException {
    client.createTopic("clicks", 1);
    Instant until = Instant.now().minusSeconds(60);
    Instant from = until.minus(Duration.ofHours(1));
    client.publish("clicks", Message.of("early").timestamp(from.minusMillis(1)));
    client.publish("clicks", Message.of("first").timestamp(from));
    client.publish("clicks", Message.of("last").timestamp(until.minusMillis(1)));
    client.publish("clicks", Message.of("late").timestamp(until));
    var replayed = new ArrayList<String>();
    try (var reader = client.read(ReadOptions.topic("clicks").startAt(from).untilTime(until))) {
      reader.forEach(record -> replayed.add(record.text()));
    }
    assertEquals(List.of("first", "last"), replayed);
  }

  private void keepTable(Map<String, String> prices, CountDownLatch ready) {
    try (var reader = client.read(ReadOptions.topic("prices").onCaughtUp(ready::countDown))) {
      // A tombstone's text is null, which removes the key.
      reader.forEach(record -> prices.compute(record.keyText(), (_, _) -> record.text()));
    }
  }

  @Test
  void aTableIsCompleteWhenItIsReadyAndThenFollows() throws Exception {
    client.createTopic("prices", 2, Map.of("cleanup.policy", "compact"));
    client.publish("prices", Message.of("10").key("tea"));
    client.publish("prices", Message.of("5").key("soup"));
    client.publish("prices", Message.tombstone().key("soup"));
    var prices = new ConcurrentHashMap<String, String>();
    var ready = new CountDownLatch(1);
    var reading = CompletableFuture.runAsync(() -> keepTable(prices, ready));
    ready.await();
    assertEquals(Map.of("tea", "10"), prices);
    client.publish("prices", Message.of("20").key("tea"));
    while (!prices.get("tea").equals("20")) {
      assertFalse(Futures.await(reading, Deadline.in(10)));
    }
    client.close();
    reading.get();
  }
}
