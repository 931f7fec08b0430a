package dev.tidemill;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import tidemill.v1.ConsumeStreamResponse;

@Timeout(120)
class RecordReaderTest {
  private final FakeBroker broker = new FakeBroker();
  private final Client client = broker.client;

  @AfterEach
  void close() {
    broker.close();
  }

  @Test
  void aReaderResumesWithItsPositionsAndEnds() throws Exception {
    var reader = client.read(ReadOptions.topic("t").partition(0).offset(3).untilEnd());
    var texts = new ArrayList<String>();
    var done = CompletableFuture.runAsync(() -> reader.forEach(record -> texts.add(record.text())));
    FakeStream first = broker.streams.take();
    var partition = new TopicPartition("t", 0);
    assertEquals(List.of(0), first.start.getPartitionsList());
    assertEquals(List.of(partition.at(3)), first.start.getConsume().getOffsetsList());
    first.send(
        ConsumeStreamResponse.newBuilder()
            .addAssigned(FakeStream.assignment(0).setOffset(3).setEnd(6)));
    first.deliver(0, 3, "a", "b");
    first.awaitProcessed(0, 5);
    first.fail(Status.UNAVAILABLE);
    FakeStream second = broker.streams.take();
    assertEquals(List.of(partition.at(5)), second.start.getConsume().getOffsetsList());
    assertEquals(List.of(partition.at(6)), second.start.getEndsList());
    second.assign(1).deliver(0, 5, "c");
    second.onCompleted();
    done.get();
    assertEquals(List.of("a", "b", "c"), texts);
  }

  @Test
  void closingTheClientEndsTheIteration() throws Exception {
    var reader = client.read(ReadOptions.topic("t"));
    var more = CompletableFuture.supplyAsync(reader.iterator()::hasNext);
    FakeStream stream = broker.streams.take();
    client.close();
    assertFalse(more.get());
    stream.cancelled.await();
  }

  @Test
  void closingTheClientFailsAReadWithAnEnd() throws Exception {
    var records = client.read(ReadOptions.topic("t").untilEnd()).iterator();
    broker.streams.take().assign(1).deliver(0, 0, "a", "b");
    assertEquals("a", records.next().text());
    client.close();
    assertEquals("WRONG_STATE", assertThrows(TidemillException.class, records::hasNext).code());
  }

  @Test
  void aReadWithoutProgressFailsWithTheLastCause() throws Exception {
    var options = ReadOptions.topic("t").untilEnd();
    options.patienceMs = 1000;
    var records = client.read(options).iterator();
    broker.streams.take().fail(Status.UNAVAILABLE.withDescription("no owner"));
    var error = assertThrows(TidemillException.class, records::hasNext);
    assertEquals("DEADLINE_EXCEEDED", error.code());
    assertTrue(error.getMessage().contains("no owner"), error.getMessage());
  }

  @Test
  void aBrokerThatWouldIgnoreTheTimeIsRefused() throws Exception {
    var records = client.read(ReadOptions.topic("t").untilTime(Instant.EPOCH)).iterator();
    broker.streams.take().assign(1);
    assertEquals("UNSUPPORTED", assertThrows(TidemillException.class, records::hasNext).code());
  }

  @Test
  void anInterruptEndsTheWaitAndStaysPending() {
    var records = client.read(ReadOptions.topic("t")).iterator();
    Thread.currentThread().interrupt();
    assertThrows(CancellationException.class, records::hasNext);
    assertTrue(Thread.interrupted());
  }

  @Test
  void aBrokerWithoutConsumeStreamMustBeUpgraded() throws Exception {
    var records = client.read(ReadOptions.topic("t")).iterator();
    broker.streams.take().fail(Status.UNIMPLEMENTED);
    var error = assertThrows(TidemillException.class, records::hasNext);
    assertEquals("UNSUPPORTED", error.code());
    assertTrue(error.getMessage().contains("this library's release"), error.getMessage());
  }
}
