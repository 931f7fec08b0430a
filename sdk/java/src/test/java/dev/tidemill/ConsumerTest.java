package dev.tidemill;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static tidemill.v1.PartitionAction.PARTITION_ACTION_BACK_OFF;
import static tidemill.v1.PartitionAction.PARTITION_ACTION_PAUSE;
import static tidemill.v1.PartitionAction.PARTITION_ACTION_RELEASE;
import static tidemill.v1.PartitionAction.PARTITION_ACTION_RESUME;

import com.google.protobuf.Any;
import com.google.rpc.ErrorInfo;
import io.grpc.Status;
import io.grpc.protobuf.StatusProto;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import tidemill.v1.ConsumeFailure;
import tidemill.v1.ConsumeStreamResponse;
import tidemill.v1.ConsumerOuterClass.FetchedBatch;
import tidemill.v1.ConsumerOuterClass.Gap;
import tidemill.v1.PartitionUpdate;

@Timeout(120)
class ConsumerTest {
  private final FakeBroker broker = new FakeBroker();
  private final Client client = broker.client;
  private final ConsumeOptions options =
      ConsumeOptions.topics("t")
          .group("g")
          .onError((record, error, attempt) -> ConsumeOptions.Decision.RETRY);
  private final BlockingQueue<String> calls = new LinkedBlockingQueue<>();
  private final Semaphore slow = new Semaphore(0);

  @AfterEach
  void close() {
    broker.close();
  }

  /** Notes the call, waits for a permit if the text is "slow", and fails if it is "bad". */
  private void handle(Received record) throws IOException, InterruptedException {
    calls.add(record.text());
    if (record.text().equals("slow")) {
      slow.acquire();
    } else if (record.text().equals("bad")) {
      throw new IOException("broken");
    }
  }

  private void expectCalls(String... expected) throws InterruptedException {
    for (String call : expected) {
      assertEquals(call, calls.take());
    }
  }

  @Test
  void aFailingPartitionBacksOffAndHoldsUpNoOther() throws Exception {
    client.consume(options.instance("pod-1"), this::handle);
    FakeStream stream = broker.member(1000);
    assertEquals("pod-1", stream.start.getConsume().getMemberName());
    stream.deliver(0, 0, "a", "bad", "b");
    assertEquals(1, stream.awaitAction(0, PARTITION_ACTION_BACK_OFF).getProcessed());
    PartitionUpdate failure = stream.await(0, update -> update.getFailures() > 0);
    assertTrue(failure.getFailing());
    assertEquals("java.io.IOException: broken", failure.getError());
    stream.deliver(0, 3, "stale");
    stream.deliver(999, 0, "other");
    stream.awaitAction(0, PARTITION_ACTION_RESUME);
    stream.deliver(FakeStream.delivery(0, 1, "fixed", "b").setRewinds(1));
    expectCalls("a", "bad", "bad", "bad", "bad", "bad", "other", "fixed", "b");
    stream.awaitProcessed(0, 3);
    assertEquals(new Counters(0, 0, 4, 5, 0, 0), client.counters());
  }

  @Test
  void anErrorCallbackGetsTheAttemptsAndHoldsUpNoOtherPartition() throws Exception {
    var attempts = new LinkedBlockingQueue<Integer>();
    options.onError((_, _, attempt) -> {
      attempts.add(attempt);
      return ConsumeOptions.Decision.RETRY;
    });
    client.consume(options, this::handle);
    FakeStream stream = broker.member(2);
    stream.deliver(0, 0, "bad");
    assertEquals(1, attempts.take());
    assertEquals(2, attempts.take());
    stream.deliver(1, 0, "other");
    stream.awaitProcessed(1, 1);
    assertEquals(0, stream.processed(0));
  }

  @Test
  void aRevocationWaitsOnlyForItsOwnHandler() throws Exception {
    client.consume(options.concurrency(3), this::handle);
    FakeStream stream = broker.member(3);
    stream.deliver(0, 0, "a", "slow", "dropped");
    expectCalls("a", "slow");
    stream.awaitProcessed(0, 1);
    stream.deliver(1, 0, "b");
    expectCalls("b");
    List.of(0, 1, 2).forEach(stream::revoke);
    assertEquals(1, stream.awaitAction(1, PARTITION_ACTION_RELEASE).getProcessed());
    assertFalse(stream.awaitAction(2, PARTITION_ACTION_RELEASE).hasProcessed());
    slow.release();
    assertEquals(2, stream.awaitAction(0, PARTITION_ACTION_RELEASE).getProcessed());
    assertNull(calls.poll());
  }

  @Test
  void aNewStreamWaitsForTheOldHandlerOfTheSamePartition() throws Exception {
    client.consume(options.concurrency(3), this::handle);
    FakeStream old = broker.member(1);
    old.deliver(0, 0, "slow", "dropped");
    expectCalls("slow");
    old.fail(Status.UNAVAILABLE);
    FakeStream stream = broker.streams.take().resume();
    stream.send(ConsumeStreamResponse.newBuilder().addLost(1));
    stream.assign(2).confirm().deliver(0, 0, "again");
    stream.deliver(1, 0, "other");
    stream.awaitProcessed(1, 1);
    expectCalls("other");
    assertNull(calls.poll());
    slow.release();
    expectCalls("again");
    assertEquals(1, client.counters().reconnects());
  }

  @Test
  void aLostPartitionDropsItsRecords() throws Exception {
    client.consume(options, this::handle);
    FakeStream stream = broker.member(3);
    stream.deliver(0, 0, "slow", "dropped");
    expectCalls("slow");
    stream.send(ConsumeStreamResponse.newBuilder().addLost(1).addRevoked(3));
    stream.awaitAction(2, PARTITION_ACTION_RELEASE);
    slow.release();
    stream.deliver(1, 0, "other");
    stream.awaitProcessed(1, 1);
    assertEquals(List.of("other"), List.copyOf(calls));
    assertEquals(0, stream.processed(0));
  }

  @Test
  void pausesApplyToNewAssignmentsAndAfterTheRunningCall() throws Exception {
    client.pause("g", "t");
    client.resume("g", "t", 0);
    client.consume(options.onGap(gap -> calls.add("gap")), this::handle);
    FakeStream stream = broker.member(2);
    stream.awaitAction(1, PARTITION_ACTION_PAUSE);
    var gap = Gap.newBuilder().setTo(5);
    stream.deliver(FakeStream.delivery(1, 5, "stale").setGap(gap));
    stream.deliver(FakeStream.delivery(0, 5, "slow", "b").setGap(gap));
    expectCalls("gap", "slow");
    client.pause("g", "t", 0);
    slow.release();
    assertEquals(6, stream.awaitAction(0, PARTITION_ACTION_PAUSE).getProcessed());
    client.resume("g", "t");
    stream.awaitAction(0, PARTITION_ACTION_RESUME);
    stream.deliver(FakeStream.delivery(0, 6, "resumed").setGap(gap).setRewinds(1));
    expectCalls("resumed");
  }

  @Test
  void atMostOnceCallsOnlyAfterTheCommitEvenIfItIsRevoked() throws Exception {
    client.consume(options.atMostOnce(), this::handle);
    FakeStream stream = broker.member(1);
    stream.deliver(0, 0, "bad", "dropped");
    stream.awaitProcessed(0, 1);
    assertTrue(stream.commitNow);
    assertNull(calls.poll());
    stream.revoke(0);
    stream.commit(0, 1);
    assertEquals(1, stream.awaitAction(0, PARTITION_ACTION_RELEASE).getProcessed());
    assertEquals(List.of("bad"), List.copyOf(calls));
  }

  @Test
  void aStopFailsIfItsStreamFailsBeforeTheLastCommit() throws Exception {
    Subscription consumer = client.consume(options, this::handle);
    FakeStream stream = broker.member(1);
    stream.end = Status.UNAVAILABLE;
    stream.deliver(0, 0, "slow", "dropped");
    expectCalls("slow");
    consumer.stop();
    slow.release();
    assertEquals("NOT_READY", assertThrows(TidemillException.class, consumer::await).code());
    assertEquals(1, stream.processed(0));
  }

  @Test
  void aStopSucceedsIfItsStreamFailsAfterTheLastCommit() throws Exception {
    Subscription consumer = client.consume(options, this::handle);
    FakeStream stream = broker.member(1);
    stream.end = Status.UNAVAILABLE;
    stream.deliver(0, 0, "a");
    stream.awaitProcessed(0, 1);
    stream.commit(0, 1);
    consumer.stop();
    consumer.await();
    assertTrue(broker.streams.isEmpty());
  }

  @Test
  void theErrorCallbackSkipsARecordOrStopsBeforeIt() throws Exception {
    options.onError((record, error, attempt) ->
        record.offset() == 0 ? ConsumeOptions.Decision.SKIP : ConsumeOptions.Decision.STOP);
    Subscription consumer = client.consume(options, this::handle);
    FakeStream stream = broker.member(1);
    stream.deliver(0, 0, "bad", "a", "bad", "b");
    assertEquals(
        "broken", assertThrows(CompletionException.class, consumer::await).getCause().getMessage());
    assertEquals(2, stream.processed(0));
    assertEquals(2, stream.updates(0).stream().mapToInt(PartitionUpdate::getFailures).sum());
  }

  @Test
  void theCloseLimitInterruptsTheHandlerAndReportsNothing() throws Exception {
    Subscription consumer =
        client.consume(
            options,
            record -> {
              assertThrows(InterruptedException.class, () -> handle(record));
              calls.add("interrupted");
            });
    FakeStream stream = broker.member(1);
    stream.deliver(0, 0, "slow");
    expectCalls("slow");
    assertThrows(TidemillException.class, () -> client.closeWithin(Duration.ZERO));
    expectCalls("interrupted");
    assertEquals(
        "DEADLINE_EXCEEDED", assertThrows(TidemillException.class, consumer::await).code());
    stream.cancelled.await();
    assertEquals(0, stream.processed(0));
  }

  @Test
  void oneVirtualThreadRunsTheHandlerAndTheCallbacks() throws Exception {
    var threads = new LinkedBlockingQueue<Thread>();
    options.onUnreadable(failure -> threads.add(Thread.currentThread()));
    client.consume(options, record -> threads.add(Thread.currentThread()));
    FakeStream stream = broker.member(1);
    stream.deliver(FakeStream.delivery(0, 0, "a").setNextOffset(4));
    stream.awaitProcessed(0, 4);
    stream.send(
        ConsumeStreamResponse.newBuilder().addFailures(ConsumeFailure.getDefaultInstance()));
    assertTrue(threads.peek().isVirtual());
    assertSame(threads.take(), threads.take());
  }

  @Test
  void aMalformedBatchStopsTheConsumer() throws Exception {
    Subscription consumer = client.consume(options, this::handle);
    broker
        .member(1)
        .deliver(
            FakeStream.delivery(0, 0)
                .setNextOffset(1)
                .addBatches(FetchedBatch.getDefaultInstance()));
    assertEquals("INVALID_BATCH", assertThrows(TidemillException.class, consumer::await).code());
  }

  @Test
  void aBrokerWithoutConsumeStreamMustBeUpgraded() throws Exception {
    Subscription consumer = client.consume(options, this::handle);
    broker.streams.take().fail(Status.UNIMPLEMENTED);
    var error = assertThrows(TidemillException.class, consumer::await);
    assertEquals("UNSUPPORTED", error.code());
    assertTrue(
        error.getMessage().contains("upgrade the brokers to this library's release"),
        error.getMessage());
  }

  @Test
  void aTransformationStopsWhenItsInstanceIsReplaced() throws Exception {
    Subscription helper = client.transform(options.instance("pod-0"), "id", record -> List.of());
    var info = ErrorInfo.newBuilder().setDomain("tidemill").setReason("FENCED_MEMBER");
    var status =
        com.google.rpc.Status.newBuilder()
            .setCode(Status.Code.FAILED_PRECONDITION.value())
            .addDetails(Any.pack(info.build()));
    broker.streams.take().fail(StatusProto.toStatusException(status.build()));
    assertEquals("FENCED_MEMBER", assertThrows(TidemillException.class, helper::await).code());
    assertEquals(0, client.counters().reconnects());
  }
}
