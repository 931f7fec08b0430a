package dev.tidemill;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.InvalidProtocolBufferException;
import dev.tidemill.Transformation.Output;
import io.grpc.Status;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import tidemill.v1.Common;
import tidemill.v1.ConsumeStreamResponse;
import tidemill.v1.GivenUpInput;
import tidemill.v1.PartitionUpdate;
import tidemill.v1.RecordList;
import tidemill.v1.RefusedOutput;

@Timeout(120)
class TransformingTest {
  private final FakeBroker broker = new FakeBroker();
  private final Client client = broker.client;
  private final ConsumeOptions options = ConsumeOptions.topics("t").group("g");

  @AfterEach
  void close() {
    broker.close();
  }

  private static List<Output> copy(Received record) {
    return List.of(new Output("out", Message.of(record.text())));
  }

  /** Returns each output as SOURCE:VALUE, and checks that its update newly covers the source. */
  private static List<String> outputs(FakeStream stream) throws InvalidProtocolBufferException {
    var outputs = new ArrayList<String>();
    long before = 0;
    for (PartitionUpdate update : stream.updates(0)) {
      for (var list : update.getOutputsList()) {
        var records = RecordList.parseFrom(list.getRecords()).getRecordsList();
        assertEquals(records.size(), list.getSourcesCount());
        for (int i = 0; i < records.size(); i++) {
          long source = list.getSources(i);
          assertTrue(before <= source && source < update.getProcessed());
          outputs.add(source + ":" + records.get(i).getValue().toStringUtf8().strip());
        }
      }
      before = update.getProcessed();
    }
    return outputs;
  }

  private static List<GivenUpInput> letters(FakeStream stream) {
    return stream.updates(0).stream().flatMap(u -> u.getDeadLettersList().stream()).toList();
  }

  @Test
  void largeOutputsAreSplitBetweenRecords() throws Exception {
    String padding = " ".repeat(100_000);
    client.transform(
        options,
        "named",
        record -> Collections.nCopies(2, new Output("out", Message.of(record.text() + padding))));
    FakeStream stream = broker.member(1);
    stream.deliver(0, 0, "a", "b", "c");
    stream.awaitProcessed(0, 3);
    assertTrue(stream.start.getTransform());
    assertEquals("named", stream.start.getConsume().getMemberName());
    assertEquals(List.of("0:a", "0:a", "1:b", "1:b", "2:c", "2:c"), outputs(stream));
    assertTrue(stream.largestRequest < 256 << 10);
  }

  @Test
  void outputsThatNameAPartitionKeepTheirOrderWithTheOthers() throws Exception {
    var named = new Output("out", Message.of("named").partition(1));
    var keyed = new Output("out", Message.of("keyed").key("k"));
    client.transform(options, _ -> List.of(keyed, named, keyed));
    FakeStream stream = broker.member(1);
    stream.deliver(0, 0, "a");
    var update = stream.await(0, u -> u.getProcessed() == 1);
    assertEquals(List.of("0:keyed", "0:named", "0:keyed"), outputs(stream));
    assertEquals(1, update.getOutputs(1).getPartition());
  }

  @Test
  void aCallWithAnInvalidOutputKeepsNoneAndBecomesADeadLetter() throws Exception {
    var valid = new Output("out", Message.of("valid"));
    client.transform(
        options.deadLetterTopic("dead").maxAttempts(1),
        record ->
            switch (record.text()) {
              case "keyed" ->
                  List.of(valid, new Output("out", Message.of("v").idempotencyKey("k")));
              case "many" -> Collections.nCopies(Outputs.MAX_RECORDS + 1, valid);
              default -> copy(record);
            });
    FakeStream stream = broker.member(1);
    stream.deliver(0, 0, "a", "keyed", "many", "b");
    stream.awaitProcessed(0, 4);
    assertEquals(List.of("0:a", "3:b"), outputs(stream));
    assertEquals(List.of(1L, 2L), letters(stream).stream().map(GivenUpInput::getOffset).toList());
    assertTrue(broker.deadLetters.isEmpty());
  }

  @Test
  void aRefusedOutputIsTheFirstFailureOfItsRecord() throws Exception {
    var seen = new LinkedBlockingQueue<String>();
    options.onError((record, error, attempt) -> {
      seen.add(record.text() + " " + TidemillException.from(error).code() + " " + attempt);
      return ConsumeOptions.Decision.RETRY;
    });
    client.transform(options, TransformingTest::copy);
    var error = Common.Error.newBuilder().setCode("KEY_REQUIRED");
    var refused = RefusedOutput.newBuilder().setOffset(1).setAttempt(3).setError(error);
    FakeStream stream = broker.member(0);
    stream.send(
        ConsumeStreamResponse.newBuilder()
            .addAssigned(FakeStream.assignment(0).setRefused(refused)));
    stream.deliver(0, 0, "a", "b");
    stream.awaitProcessed(0, 2);
    assertEquals(List.of("b KEY_REQUIRED 3"), List.copyOf(seen));
    assertEquals(List.of("0:a", "1:b"), outputs(stream));
  }

  @Test
  void aPendingLetterIsReturnedOnce() throws Exception {
    client.transform(options.deadLetterTopic("dead"), TransformingTest::copy);
    var letter = GivenUpInput.newBuilder().setAttempts(5).setError("broken").build();
    var givenUp = FakeStream.delivery(0, 0).setNextOffset(1).setDeadLetter(true);
    FakeStream stream = broker.member(1);
    stream.deliver(givenUp.setPendingLetter(letter));
    stream.deliver(givenUp);
    stream.deliver(0, 1, "b");
    stream.awaitProcessed(0, 2);
    assertEquals(List.of(letter), letters(stream));
    stream.send(
        ConsumeStreamResponse.newBuilder().setCommittedOutputs(1).setCommittedDeadLetters(1));
    client.close();
    assertEquals(new Counters(1, 0, 1, 0, 1, 0), client.counters());
  }

  @Test
  void aResumedStreamGetsOnlyTheOutputsAfterItsResumption() throws Exception {
    var running = new CountDownLatch(1);
    var resumed = new CountDownLatch(1);
    client.transform(
        options,
        record -> {
          if (record.text().equals("b")) {
            running.countDown();
            resumed.await();
          }
          return copy(record);
        });
    FakeStream first = broker.member(1);
    first.deliver(0, 0, "a", "b");
    running.await();
    first.fail(Status.UNAVAILABLE);
    FakeStream second = broker.streams.take();
    assertEquals(1, second.start.getResumption().getAssignments(0).getProcessed());
    resumed.countDown();
    second.resume().confirm().deliver(0, 1, "b", "c");
    second.awaitProcessed(0, 3);
    assertEquals(List.of("1:b", "2:c"), outputs(second));
  }

  @Test
  void aBrokerThatWouldDropTheOutputsIsRefused() throws Exception {
    Subscription helper = client.transform(options, TransformingTest::copy);
    broker.streams.take().send(ConsumeStreamResponse.newBuilder().setResumable(true));
    var error = assertThrows(TidemillException.class, helper::await);
    assertEquals("UNSUPPORTED", error.code());
    assertTrue(error.getMessage().contains("cannot transform records"), error.getMessage());
  }
}
