package dev.tidemill;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.tidemill.FakeBroker.Call;
import io.grpc.Status;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import tidemill.v1.Common;
import tidemill.v1.PublishBatchRequest;
import tidemill.v1.PublishBatchResponse;
import tidemill.v1.PublishedRun;
import tidemill.v1.RecordList;

@Timeout(120)
class PublishingTest {
  private final FakeBroker broker = new FakeBroker();
  private final Client client = broker.client;
  private final List<CompletableFuture<Written>> results = new ArrayList<>();

  @AfterEach
  void close() {
    broker.close();
  }

  /** Publishes a record that is sent at once unless four requests are in flight. */
  private void publishLarge(String key) {
    results.add(client.publishAsync("t", Message.of(new byte[Sender.LARGE_BYTES]).key(key)));
  }

  private Call<PublishBatchRequest, PublishBatchResponse> sendLarge(String key)
      throws InterruptedException {
    publishLarge(key);
    return broker.batches.take();
  }

  /** Describes a request as its keys, Publisher id and sequence, with + for after_previous. */
  private static String describe(Call<PublishBatchRequest, ?> call) throws IOException {
    PublishBatchRequest request = call.request();
    var text = new StringBuilder();
    for (var record : RecordList.parseFrom(request.getRecords()).getRecordsList()) {
      text.append(record.getKey().toStringUtf8());
    }
    var publisher = request.getPublisher();
    return text
        + " "
        + publisher.getId()
        + "."
        + publisher.getSequence()
        + (request.getAfterPrevious() ? "+" : "");
  }

  private static PublishedRun.Builder run(int partition, int count, long offset) {
    return PublishedRun.newBuilder().setPartition(partition).setCount(count).setBaseOffset(offset);
  }

  private static PublishBatchResponse.Builder response(Call<PublishBatchRequest, ?> call) {
    var sent = call.request().getPublisher();
    return PublishBatchResponse.newBuilder()
        .setPublisher(sent.toBuilder().setSequence(sent.getSequence() + 1));
  }

  private static void written(Call<PublishBatchRequest, PublishBatchResponse> call, long offset)
      throws IOException {
    int count = RecordList.parseFrom(call.request().getRecords()).getRecordsCount();
    call.reply(response(call).addRuns(run(0, count, offset)).build());
  }

  private static void refused(Call<PublishBatchRequest, PublishBatchResponse> call, String code) {
    var error = Common.Error.newBuilder().setCode(code);
    call.reply(response(call).addRuns(run(0, 1, -1).setError(error)).build());
  }

  private Call<PublishBatchRequest, PublishBatchResponse> expect(String request) throws Exception {
    var call = broker.batches.take();
    assertEquals(request, describe(call));
    return call;
  }

  private List<String> outcomes() throws InterruptedException {
    var outcomes = results.stream().map(result -> result.handle(PublishingTest::outcome)).toList();
    client.flush();
    return outcomes.stream().map(outcome -> outcome.getNow("incomplete")).toList();
  }

  private static String outcome(Written written, Throwable failure) {
    if (failure == null) {
      return written.partition() + "@" + written.offset();
    }
    return TidemillException.from(failure).outcomeUnknown() ? "unknown" : "not written";
  }

  @Test
  void fourLargeRequestsAreInFlightAndTheRestShareOne() throws Exception {
    var calls = List.of(sendLarge("a"), sendLarge("b"), sendLarge("c"), sendLarge("d"));
    publishLarge("e");
    publishLarge("f");
    assertEquals("a 1.0", describe(calls.get(0)));
    assertEquals("d 1.3+", describe(calls.get(3)));
    written(calls.get(0), 0);
    var last = expect("ef 1.4+");
    written(last, 4);
    for (int i = 3; i > 0; i--) {
      written(calls.get(i), i);
    }
    assertEquals(List.of("0@0", "0@1", "0@2", "0@3", "0@4", "0@5"), outcomes());
    assertEquals(6, client.counters().published());
  }

  @Test
  void aBrokerThatNamesNoLimitGetsOneRequestAtATime() throws Exception {
    broker.maxInFlight = 0;
    var first = sendLarge("a");
    publishLarge("b");
    publishLarge("c");
    written(first, 0);
    written(expect("bc 1.1"), 1);
    assertEquals(List.of("0@0", "0@1", "0@2"), outcomes());
  }

  @Test
  void smallRecordsWaitAndGetTheirPlacesFromTheRuns() throws Exception {
    var first = sendLarge("a");
    List.of("b", "c", "d", "e", "f")
        .forEach(k -> results.add(client.publishAsync("t", Message.of("").key(k))));
    written(first, 0);
    var second = expect("bcdef 1.1");
    var full = run(1, 1, -1).setError(Common.Error.newBuilder().setCode("QUOTA_EXCEEDED"));
    var response = response(second).addAllPartitions(List.of(1, 0, 1, 0, 1));
    second.reply(response.addRuns(run(1, 2, 7)).addRuns(run(0, 2, -1)).addRuns(full).build());
    assertEquals(List.of("0@0", "1@7", "0@-1", "1@8", "0@-1", "not written"), outcomes());
    assertEquals(1, client.counters().publishFailures());
  }

  @Test
  void theLastSequenceWaitsForTheNextPublisher() throws Exception {
    broker.firstSequence = 32_766;
    var first = sendLarge("a");
    publishLarge("b");
    var next = Common.Publisher.newBuilder().setId(9);
    first.reply(response(first).setPublisher(next).addRuns(run(0, 1, 0)).build());
    written(expect("b 9.0"), 1);
    assertEquals(List.of("0@0", "0@1"), outcomes());
  }

  @Test
  void retriesKeepTheirOrderAndPublishers() throws Exception {
    var first = sendLarge("a");
    sendLarge("b").fail(Status.UNAVAILABLE);
    first.fail(Status.UNAVAILABLE);
    var again = expect("a 1.0");
    publishLarge("c");
    written(again, 0);
    written(expect("b 1.1"), 1);
    written(expect("c 1.2"), 2);
    assertEquals(List.of("0@0", "0@1", "0@2"), outcomes());
  }

  @Test
  void requestsAfterARefusedOneStartAgainWithoutDoubt() throws Exception {
    var first = sendLarge("a");
    sendLarge("b").fail(Status.UNAVAILABLE);
    refused(first, "QUOTA_EXCEEDED");
    refused(expect("b 2.0"), "QUOTA_EXCEEDED");
    assertFalse(broker.inits.take().hasPrevious());
    assertEquals(1, broker.inits.take().getPrevious().getSequence());
    assertEquals(List.of("not written", "not written"), outcomes());
  }

  @Test
  void requestsAfterAnUnknownOneKeepTheirPublishers() throws Exception {
    var first = sendLarge("a");
    sendLarge("b").fail(Status.UNAVAILABLE);
    refused(first, "INTERNAL");
    written(expect("b 1.1"), 1);
    assertEquals(List.of("unknown", "0@1"), outcomes());
  }

  @Test
  void theHalvesOfAnInvalidRequestPrecedeLaterRequests() throws Exception {
    var first = sendLarge("a");
    results.add(client.publishAsync("t", Message.of("").key("b")));
    var invalid = sendLarge("c");
    sendLarge("d").fail(Status.UNAVAILABLE);
    written(first, 0);
    invalid.fail(Status.INVALID_ARGUMENT);
    expect("b 2.0").fail(Status.INVALID_ARGUMENT);
    written(expect("c 3.0"), 1);
    written(expect("d 3.1"), 2);
    assertEquals(List.of("0@0", "not written", "0@1", "0@2"), outcomes());
  }

  @Test
  void aBrokerWithoutPublishBatchWritesNothing() throws Exception {
    sendLarge("a").fail(Status.UNIMPLEMENTED);
    assertEquals(List.of("not written"), outcomes());
    var failure = assertThrows(Exception.class, results.get(0)::join);
    assertEquals("UNSUPPORTED", TidemillException.from(failure).code());
  }

  @Test
  void requestsStayBelowOneMebibyteUnlessOneRecordIsLarger() throws Exception {
    var calls =
        new ArrayDeque<>(List.of(sendLarge("a"), sendLarge("b"), sendLarge("c"), sendLarge("d")));
    for (int i = 0; i < 3 * (Destination.MAX_REQUEST_BYTES / 104); i++) {
      client.publishAsync("t", Message.of(new byte[100]));
    }
    client.publishAsync("t", Message.of(new byte[2 << 20]));
    // Each response makes room for exactly one further request, so four stay in flight.
    for (int i = 0; i < 4; i++) {
      written(calls.remove(), 0);
      calls.add(broker.batches.take());
      int size = calls.getLast().request().getSerializedSize();
      assertTrue(i < 3 ? size > 1_000_000 && size < (1 << 20) - 5 : size > 2 << 20, "" + size);
    }
    for (var call : calls) {
      written(call, 0);
    }
  }

  @Test
  void batchesThatShareABufferKeepTheirOwnRecords() throws Exception {
    var destination = new Destination("t", false, Message.ANY_PARTITION);
    var batches = new ArrayList<>(List.of(new Batch(destination, 0, 10)));
    var records = new ArrayList<Common.Record>();
    for (int kib : List.of(600, 600, 300, 700, 100, 3000, 600, 2000, 5000, 1)) {
      Common.Record record =
          Message.of(new byte[kib << 10]).key("" + records.size()).toRecord(List.of());
      int size = Batch.sizeOf(destination, record);
      if (!batches.get(batches.size() - 1).fits(size, 0)) {
        batches.add(batches.get(batches.size() - 1).next(records.size()));
      }
      batches.get(batches.size() - 1).add(new Pending(size, Deadline.in(0), null), record, 0);
      records.add(record);
    }
    batches.addAll(2, batches.remove(2).halves());
    var joined = RecordList.newBuilder();
    for (Batch batch : batches) {
      joined.mergeFrom(batch.bytes());
    }
    assertTrue(records.equals(joined.getRecordsList()));
  }

  @Test
  void aResponseWithoutAResultLeavesTheRecordInDoubt() throws Exception {
    var call = sendLarge("a");
    call.reply(response(call).build());
    assertEquals(List.of("unknown"), outcomes());
  }

  @Test
  void theCloseLimitLeavesOnlyRequestsInFlightInDoubt() throws Exception {
    sendLarge("a");
    sendLarge("b");
    results.add(client.publishAsync("t", Message.of("small")));
    assertThrows(TidemillException.class, () -> client.closeWithin(Duration.ZERO));
    assertEquals(List.of("unknown", "unknown", "not written"), outcomes());
    assertEquals(3, client.counters().publishFailures());
  }
}
