package dev.tidemill;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import tidemill.v1.Common;
import tidemill.v1.PublishBatchResponse;
import tidemill.v1.PublishResponse;
import tidemill.v1.PublishResult;
import tidemill.v1.PublishedRun;
import tidemill.v1.QueueMessage;
import tidemill.v1.ReceiveResponse;
import tidemill.v1.SettleResponse;

@Timeout(120)
class WriteResultsTest {
  private final FakeBroker broker = new FakeBroker();
  private final Client client = broker.client;

  @AfterEach
  void close() {
    broker.close();
  }

  private CompletableFuture<Written> refused() {
    return client.publishAsync(FakeBroker.FORBIDDEN_TOPIC, Message.of("v"));
  }

  private static PublishResponse response(PublishResult.Builder result) {
    return PublishResponse.newBuilder().addResults(result).build();
  }

  @Test
  void flushingAndClosingReportEachUnobservedFailureOnce() throws Exception {
    refused();
    refused();
    refused().whenComplete((_, _) -> {});
    assertThrows(CompletionException.class, refused()::join);
    var error = assertThrows(TidemillException.class, client::flush);
    assertEquals("PERMISSION_DENIED", error.code());
    assertTrue(error.getMessage().startsWith("2 writes have failed"), error.getMessage());
    client.flush();
    client.publishAsync("t", Message.of(new byte[17 << 20]));
    assertEquals("MESSAGE_TOO_LARGE", assertThrows(TidemillException.class, client::close).code());
  }

  @Test
  void aFailureCanBeObservedLaterOrThroughAnotherFuture() throws Exception {
    var late = client.publishAsync("t", Message.of(new byte[17 << 20]));
    assertTrue(late.isDone());
    assertThrows(CompletionException.class, late::join);
    var all = CompletableFuture.allOf(client.publishAsync("t", Message.of("v")));
    broker.batches.take().fail(Status.PERMISSION_DENIED);
    client.flush();
    assertTrue(all.isCompletedExceptionally());
  }

  @Test
  void aRecordIsProcessedOnlyOnceItsHandlersWriteIsConfirmed() throws Exception {
    client.consume("t", "g", record -> client.publishAsync("copy", Message.of(record.text())));
    FakeStream stream = broker.member(1);
    stream.deliver(0, 0, "a");
    broker.batches.take().fail(Status.PERMISSION_DENIED);
    assertTrue(stream.await(0, update -> update.getFailures() > 0).getFailing());
    var second = broker.batches.take();
    assertEquals(0, stream.processed(0));
    var run = PublishedRun.newBuilder().setCount(1);
    second.reply(PublishBatchResponse.newBuilder().addRuns(run).build());
    stream.awaitProcessed(0, 1);
  }

  @Test
  void aHandlerCanDealWithAFailedWriteItself() throws Exception {
    client.consume("t", "g", _ -> refused().exceptionally(_ -> null));
    FakeStream stream = broker.member(1);
    stream.deliver(0, 0, "a");
    stream.awaitProcessed(0, 1);
    assertEquals(0, client.counters().handlerFailures());
  }

  @Test
  void aMessageWhoseWritesFailIsReleased() throws Exception {
    client.work(WorkOptions.queue("q"), _ -> CompletableFuture.allOf(refused(), refused()));
    var leased = ReceiveResponse.newBuilder().setLeaseMs(600_000);
    leased.addMessages(QueueMessage.newBuilder().setId("a"));
    broker.credits.take().responses().onNext(leased.build());
    broker.releases.take().reply(SettleResponse.getDefaultInstance());
    assertTrue(broker.acknowledgements.isEmpty());
  }

  @Test
  void aRequestWithAnIdempotencyKeyIsRepeatedUnchanged() throws Exception {
    var result = client.publishAsync("t", Message.of("v").idempotencyKey("k"));
    var first = broker.publishes.take();
    first.fail(Status.UNAVAILABLE);
    var second = broker.publishes.take();
    assertEquals("k", first.request().getIdempotencyKey());
    assertEquals(first.request(), second.request());
    second.reply(response(PublishResult.newBuilder().setOffset(7)));
    client.flush();
    assertEquals(7, result.resultNow().offset());
    assertEquals(1, client.counters().published());
  }

  @Test
  void anAtomicRequestIsRepeatedOnlyWithoutDoubt() throws Exception {
    var result = new FutureTask<>(() -> client.publishAtomic("t", List.of(Message.of("v"))));
    new Thread(result).start();
    var overloaded = Common.Error.newBuilder().setCode("OVERLOADED").setRetryable(true);
    broker.publishes.take().reply(response(PublishResult.newBuilder().setError(overloaded)));
    broker.publishes.take().fail(Status.UNAVAILABLE);
    assertTrue(TidemillException.from(assertThrows(Exception.class, result::get)).outcomeUnknown());
    assertTrue(broker.publishes.isEmpty());
  }

  @Test
  void theLimitOfClosingLeavesARequestInFlightUnknown() throws Exception {
    var result = client.publishAsync("t", Message.of("v").idempotencyKey("k"));
    assertFalse(broker.publishes.take().request().hasPublisher());
    assertThrows(TidemillException.class, () -> client.closeWithin(Duration.ZERO));
    assertTrue(TidemillException.from(result.exceptionNow()).outcomeUnknown());
  }
}
