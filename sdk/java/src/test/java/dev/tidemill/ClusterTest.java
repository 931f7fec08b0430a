package dev.tidemill;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;

@Timeout(300)
@ExtendWith(SharedCluster.class)
class ClusterTest {
  private static final String TRACE = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

  private static Client client;

  @BeforeAll
  static void start() {
    client = SharedCluster.connect();
  }

  @AfterAll
  static void stop() {
    client.close();
  }

  private static Received first(String topic, String group) throws InterruptedException {
    var records = new LinkedBlockingQueue<Received>();
    Subscription consumer = client.consume(topic, group, records::add);
    Received record = records.take();
    consumer.close();
    return record;
  }

  @Test
  void aReceivedTombstoneIsPublishedAsOne() throws InterruptedException {
    client.createTopic("table", 1, Map.of("cleanup.policy", "compact"));
    client.publish("table", Message.tombstone().key("k"));
    Received received = first("table", "copier");
    client.publish("table", Message.of(received.value()).key(received.key()));
    client.publish("table", Message.of(received.text()).key(received.keyText()));
    var records = new ArrayList<String>();
    try (var reader = client.read(ReadOptions.topic("table").untilEnd())) {
      reader.forEach(record -> records.add(record.keyText() + " " + (record.value() == null)));
    }
    assertEquals(List.of("k true", "k true", "k true"), records);
  }

  @Test
  void anInvalidRecordDoesNotFailItsNeighbours() throws InterruptedException {
    client.createTopic("compacted", 1, Map.of("cleanup.policy", "compact"));
    var results = new ArrayList<CompletableFuture<Written>>();
    for (int i = 0; i < 8; i++) {
      results.add(client.publishAsync("compacted", Message.of("v").key(i == 5 ? null : "k" + i)));
    }
    var error = TidemillException.from(assertThrows(Exception.class, results.remove(5)::join));
    client.flush();
    assertEquals("KEY_REQUIRED", error.code());
    assertFalse(error.outcomeUnknown());
    for (int i = 0; i < results.size(); i++) {
      assertEquals(i, results.get(i).getNow(null).offset());
    }
  }

  @Test
  void aStoppedConsumerCommitsUpToTheRecordThatFailed() throws InterruptedException {
    client.createTopic("orders", 1);
    List.of("a", "b", "bad", "c").forEach(v -> client.publishAsync("orders", Message.of(v)));
    client.flush();
    var thrown = new IOException("bad record");
    var options =
        ConsumeOptions.topics("orders")
            .group("billing")
            .onError((record, error, attempt) ->
                attempt < 2 ? ConsumeOptions.Decision.RETRY : ConsumeOptions.Decision.STOP);
    Subscription consumer =
        client.consume(
            options,
            record -> {
              if (record.text().equals("bad")) {
                throw thrown;
              }
            });
    assertSame(thrown, assertThrows(CompletionException.class, consumer::await).getCause());
    assertEquals("bad", first("orders", "billing").text());
  }

  @Test
  void aBadRecordInAListBecomesADeadLetter() throws InterruptedException {
    client.createTopic("lines", 1);
    client.createTopic("lines-dead", 1);
    for (String value : List.of("a", "bad", "c")) {
      client.publishAsync("lines", Message.of(value).key("k").header("mine", value));
    }
    client.flush();
    var stored = new LinkedBlockingQueue<String>();
    Subscription consumer =
        client.consumeBatches(
            ConsumeOptions.topics("lines").group("loader").deadLetterTopic("lines-dead"),
            records -> {
              if (records.stream().anyMatch(record -> record.text().equals("bad"))) {
                throw new Job.Reject("cannot parse");
              }
              records.forEach(record -> stored.add(record.text()));
            });
    assertEquals("ac", stored.take() + stored.take());
    consumer.stop();
    consumer.await();
    try (var reader = client.read(ReadOptions.topic("lines-dead"))) {
      Received dead = reader.iterator().next();
      assertEquals("k bad", dead.keyText() + " " + dead.text());
      var names =
          List.of("mine", "tidemill-origin-queue", "tidemill-origin-offset", "tidemill-last-error");
      var values = names.stream().map(name -> new String(dead.header(name), UTF_8));
      assertEquals(List.of("bad", "loader", "1", "cannot parse"), values.toList());
    }
  }

  @Test
  void atMostOnceNeverRepeatsARecordThatFailed() throws InterruptedException {
    client.createTopic("pings", 1);
    List.of("lost", "next").forEach(value -> client.publishAsync("pings", Message.of(value)));
    client.flush();
    var options = ConsumeOptions.topics("pings").group("pinger").atMostOnce();
    Subscription consumer =
        client.consume(
            options.onError((record, error, attempt) -> ConsumeOptions.Decision.STOP),
            record -> {
              throw new IOException(record.text());
            });
    assertEquals(
        "lost", assertThrows(CompletionException.class, consumer::await).getCause().getMessage());
    assertEquals("next", first("pings", "pinger").text());
  }

  @Test
  void aReaderStartsAtAnOffsetAmongLargeRecords() throws InterruptedException {
    client.createTopic("large", 2);
    client.publish("large", Message.of("other").partition(0));
    for (int i = 0; i < 3; i++) {
      client.publishAsync("large", Message.of(new byte[600_000 + i]).partition(1));
    }
    client.flush();
    try (var reader = client.read(ReadOptions.topic("large").partition(1).offset(1))) {
      var records = reader.iterator();
      assertEquals(600_001, records.next().value().length);
      assertEquals(600_002, records.next().value().length);
    }
  }

  @Test
  void aFailedMessageKeepsItsPlaceInAFifoQueue() throws InterruptedException {
    client.createQueue("steps", true, Map.of());
    List.of("1", "2", "3").forEach(v -> client.sendAsync("steps", Message.of(v).key("k")));
    client.flush();
    var failed = new AtomicBoolean();
    var handled = new LinkedBlockingQueue<String>();
    Subscription worker =
        client.work(
            WorkOptions.queue("steps").concurrency(4).lease(Duration.ofMinutes(10)),
            job -> {
              if (!failed.getAndSet(true)) {
                throw new Job.RetryAfter(Duration.ZERO, "not yet");
              }
              handled.add(job.text());
            });
    assertEquals("123", handled.take() + handled.take() + handled.take());
    worker.close();
  }

  @Test
  void theFallbackDelayDoublesUpToItsLimit() {
    var delays = List.of(1, 2, 9, 10, 5000).stream().map(LeaseKeeper::fallbackDelayMs);
    assertEquals(List.of(100L, 200L, 25_600L, 30_000L, 30_000L), delays.toList());
  }

  @Test
  void aTransformationWaitsForTheTopicOfItsOutputs() throws InterruptedException {
    client.createTopic("early", 1);
    client.publish("early", Message.of("x"));
    var attempts = new CountDownLatch(2);
    Subscription copier =
        client.transform(
            ConsumeOptions.topics("early").group("patient").waitForCreation(),
            record -> {
              attempts.countDown();
              return List.of(new Transformation.Output("late", Message.of(record.text())));
            });
    attempts.await();
    client.createTopic("late", 1);
    assertEquals("x", first("late", "late-reader").text());
    copier.stop();
    copier.await();
  }

  @Test
  void aTransformationGivesUpRejectedRecordsAndRefusedOutputs() throws InterruptedException {
    client.createTopic("raw", 1);
    client.createTopic("raw-dead", 1);
    client.createTopic("cooked", 2, Map.of("max.message.bytes", "10000"));
    for (String value : List.of("a", "bad", "b", "large", "c")) {
      client.publishAsync("raw", Message.of(value));
    }
    var options = ConsumeOptions.topics("raw").group("cook").deadLetterTopic("raw-dead");
    Subscription cook =
        client.transform(
            options.maxAttempts(2),
            record -> {
              if (record.text().equals("bad")) {
                throw new Job.Reject("cannot parse");
              }
              String text = record.text().equals("large") ? "x".repeat(20_000) : record.text();
              return List.of(new Transformation.Output("cooked", Message.of(text).partition(1)));
            });
    try (var reader = client.read(ReadOptions.topic("cooked").partition(1))) {
      var records = reader.iterator();
      assertEquals("abc", records.next().text() + records.next().text() + records.next().text());
    }
    cook.stop();
    cook.await();
    assertEquals(List.of("a", "b", "c"), SharedCluster.texts(client, "cooked"));
    assertEquals(List.of("bad", "large"), SharedCluster.texts(client, "raw-dead"));
  }

  @Test
  void aTransformationPassesTheTraceOn() throws InterruptedException {
    client.createTopic("in", 1);
    client.createTopic("out", 1);
    client.publish("in", Message.of("x").traceparent(TRACE).header("baggage", "tenant=a"));
    Subscription copier =
        client.transform(
            ConsumeOptions.topics("in").group("copier"),
            "copier-0",
            record -> List.of(new Transformation.Output("out", Message.of(record.text() + "!"))));
    Received output = first("out", "reader");
    copier.stop();
    copier.await();
    assertEquals("x!", output.text());
    assertEquals(TRACE, output.traceparent());
    assertEquals("tenant=a", new String(output.header("baggage"), UTF_8));
  }
}
