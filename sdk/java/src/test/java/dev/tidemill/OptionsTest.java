package dev.tidemill;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.OptionalLong;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;

@Timeout(120)
class OptionsTest {
  private final FakeBroker broker = new FakeBroker();
  private final Client client = broker.client;

  @AfterEach
  void close() {
    broker.close();
  }

  private static ConsumeOptions options() {
    return ConsumeOptions.topics("t").group("g");
  }

  private static void assertInvalid(String field, Executable call) {
    String message = assertThrows(IllegalArgumentException.class, call).getMessage();
    assertTrue(message.contains(field), message);
  }

  @Test
  void valuesOutOfRangeNameTheirOption() {
    assertInvalid("concurrency", () -> options().concurrency(10_001));
    assertInvalid("batchSize", () -> options().batchSize(0));
    assertInvalid("batchWait", () -> options().batchWait(Duration.ofSeconds(61)));
    assertInvalid("maxAttempts", () -> options().maxAttempts(0));
    assertInvalid("giveUpAfter", () -> options().giveUpAfter(Duration.ofMillis(999)));
    assertInvalid("giveUpAfter", () -> QueueOptions.queue("q").giveUpAfter(Duration.ofDays(367)));
    assertInvalid("prefetch", () -> WorkOptions.queue("q").prefetch(-1));
    assertInvalid("partitions", () -> QueueOptions.queue("q").partitions(0));
    assertInvalid("partition", () -> client.pause("g", "t", -1));
  }

  @Test
  void aQueueWithOnePartitionNamesNone() {
    assertEquals(0, QueueOptions.queue("q").partitions(1).request.getPartitions());
    assertEquals(2, QueueOptions.queue("q").partitions(2).request.getPartitions());
  }

  @Test
  void aQueueGetsItsTimeToGiveUpAsASetting() {
    var request = QueueOptions.queue("q").giveUpAfter(Duration.ofMinutes(1)).request;
    assertEquals("60000", request.getSettingsOrThrow("queue.give.up.after.ms"));
  }

  @Test
  void contradictionsAreRefusedAtTheCall() {
    Handler<Received> none = record -> {};
    assertInvalid("batchSize", () -> client.consume(options().batchSize(1), none));
    assertInvalid("maxAttempts", () -> client.consume(options().maxAttempts(1), none));
    assertInvalid("deadLetterTopic", () -> client.consume(options().deadLetterTopic("t"), none));
    assertInvalid(
        "deadLetterTopic",
        () -> client.consume(ConsumeOptions.pattern("t.*").group("g").deadLetterTopic("t2"), none));
    assertInvalid(
        "atMostOnce", () -> client.consume(options().deadLetterTopic("d").atMostOnce(), none));
    assertInvalid("atMostOnce", () -> client.transform(options().atMostOnce(), _ -> List.of()));
    var seeking = options().onAssigned((_, _, _) -> OptionalLong.empty());
    assertInvalid("onAssigned", () -> client.transform(seeking, _ -> List.of()));
    var ending = ReadOptions.topic("t").untilEnd().onCaughtUp(() -> {});
    assertInvalid("onCaughtUp", () -> client.read(ending));
    var keyed = Message.of("v").idempotencyKey("k");
    assertInvalid("idempotencyKey", () -> client.sendAsync("q", keyed));
    assertInvalid("idempotencyKey", () -> client.publishAtomic("t", List.of(keyed)));
    var mixed = List.of(Message.of("v"), Message.of("v").partition(1));
    assertInvalid("partition", () -> client.publishAtomic("t", mixed));
    assertInvalid(
        "cancelOnLoss", () -> client.consume(options().cancelOnLoss().atMostOnce(), none));
    var timed = options().giveUpAfter(Duration.ofHours(1));
    assertInvalid("giveUpAfter", () -> client.consume(timed, none));
    assertInvalid("giveUpAfter", () -> client.transform(timed, "id", record -> List.of()));
    assertInvalid(
        "giveUpAfter", () -> client.consume(timed.deadLetterTopic("d").maxAttempts(1), none));
    assertInvalid("partition", () -> client.read(ReadOptions.topic("t").offset(1)));
  }

  @Test
  void textsAreValidUnicodeAndCutBetweenCharacters() {
    assertEquals("€".repeat(341), Texts.error(new Job.Reject("€".repeat(2000))));
    assertEquals("a?", Texts.error(new Job.Reject("a" + Character.MIN_HIGH_SURROGATE)));
    assertEquals(128, Texts.name("n".repeat(200)).length());
    assertTrue(Texts.name(null).endsWith("-" + ProcessHandle.current().pid()));
  }
}
