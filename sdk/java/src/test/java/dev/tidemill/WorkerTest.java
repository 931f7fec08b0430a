package dev.tidemill;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.ByteString;
import java.io.IOException;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import tidemill.v1.Common;
import tidemill.v1.QueueMessage;
import tidemill.v1.ReceiveResponse;
import tidemill.v1.RefusedReceipt;
import tidemill.v1.SettleResponse;

@Timeout(120)
class WorkerTest {
  private final FakeBroker broker = new FakeBroker();
  private final Client client = broker.client;
  private final WorkOptions options = WorkOptions.queue("q").name("w").prefetch(3);
  private final BlockingQueue<String> calls = new LinkedBlockingQueue<>();
  private final Semaphore slow = new Semaphore(0);

  @AfterEach
  void close() {
    broker.close();
  }

  /** Notes the call, waits for a permit if the id ends in "slow", and fails if it ends in "bad". */
  private void handle(Job job) throws IOException, InterruptedException {
    calls.add(job.id());
    if (job.id().endsWith("slow")) {
      slow.acquire();
    } else if (job.id().endsWith("bad")) {
      throw new IOException("broken");
    }
  }

  /** Leases four messages, whose keys are the first letters of their ids. */
  private void lease(String... ids) throws InterruptedException {
    var stream = broker.credits.take();
    assertEquals("w", stream.request().getWorkerName());
    assertEquals(4, stream.request().getCredit());
    var response = ReceiveResponse.newBuilder().setLeaseMs(3_600_000);
    for (String id : ids) {
      var key = ByteString.copyFromUtf8(id.substring(0, 1));
      response.addMessages(QueueMessage.newBuilder().setId(id).setReceipt(id).setKey(key));
    }
    stream.responses().onNext(response.build());
  }

  private void expectAcknowledgement(String... receipts) throws InterruptedException {
    var call = broker.acknowledgements.take();
    assertEquals(List.of(receipts), call.request().getReceiptsList());
    call.reply(SettleResponse.getDefaultInstance());
  }

  private void expectRelease(boolean notStarted, String... receipts) throws InterruptedException {
    var call = broker.releases.take();
    assertEquals(List.of(receipts), call.request().getReceiptsList());
    assertEquals(notStarted, call.request().getNotStarted());
    assertEquals("w", call.request().getWorkerName());
    call.reply(SettleResponse.getDefaultInstance());
  }

  @Test
  void acknowledgementsShareARequestAndOnlyRefusedOnesAreRepeated() throws Exception {
    client.work(options, this::handle);
    lease("a", "b-slow", "c", "d-slow");
    var first = broker.acknowledgements.take();
    slow.release();
    for (String id : List.of("a", "b-slow", "c", "d-slow")) {
      assertEquals(id, calls.take());
    }
    first.reply(SettleResponse.getDefaultInstance());
    var second = broker.acknowledgements.take();
    assertEquals(List.of("b-slow", "c"), second.request().getReceiptsList());
    var error = Common.Error.newBuilder().setCode("NOT_READY").setRetryable(true);
    second.reply(
        SettleResponse.newBuilder()
            .addRefused(RefusedReceipt.newBuilder().setIndex(1).setError(error))
            .build());
    expectAcknowledgement("c");
    slow.release();
    expectAcknowledgement("d-slow");
    for (int i = 0; i < 4; i++) {
      assertEquals(1, broker.credits.take().request().getCredit());
    }
    assertEquals(4, client.counters().handled());
  }

  private static ReceiveResponse leased(String id) {
    var message = QueueMessage.newBuilder().setId(id).setReceipt(id);
    return ReceiveResponse.newBuilder().setLeaseMs(3_600_000).addMessages(message).build();
  }

  @Test
  void anAcknowledgementBringsTheNextMessageInsteadOfACredit() throws Exception {
    Subscription worker = client.work(WorkOptions.queue("q").name("w"), this::handle);
    var stream = broker.credits.take().responses();
    stream.onNext(leased("a"));
    broker.acknowledgements.take().reply(SettleResponse.newBuilder().setNext(leased("b")).build());
    expectAcknowledgement("b");
    assertEquals(1, broker.credits.take().request().getCredit());
    stream.onNext(leased("c"));
    var last = broker.acknowledgements.take();
    // An earlier credit would have left the stream waiting for a message.
    assertTrue(last.request().hasReceiveNext());
    worker.stop();
    last.reply(SettleResponse.newBuilder().setNext(leased("late")).build());
    expectRelease(true, "late");
    worker.await();
    assertEquals(List.of("a", "b", "c"), List.copyOf(calls));
  }

  @Test
  void aStopReturnsPrefetchedMessagesAsNotStarted() throws Exception {
    Subscription worker = client.work(options, this::handle);
    lease("a-slow", "b", "c", "d");
    assertEquals("a-slow", calls.take());
    worker.stop();
    expectRelease(true, "b", "c", "d");
    slow.release();
    expectAcknowledgement("a-slow");
    worker.await();
    assertNull(calls.poll());
  }

  @Test
  void aKeyContinuesOnlyAfterAnAcknowledgement() throws Exception {
    broker.fifo = true;
    client.work(options.onError((job, error) -> calls.add(error.getMessage())), this::handle);
    lease("a1", "a-bad", "a3", "a4");
    var first = broker.acknowledgements.take();
    assertEquals(List.of("a1"), List.copyOf(calls));
    first.reply(SettleResponse.getDefaultInstance());
    expectRelease(false, "a-bad");
    expectRelease(true, "a3", "a4");
    assertEquals(List.of("a1", "a-bad", "broken"), List.copyOf(calls));
  }
}
