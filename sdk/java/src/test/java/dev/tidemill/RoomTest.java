package dev.tidemill;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(300)
class RoomTest {
  private static final int MIB = 1 << 20;

  private final Signal signal = new Signal();
  private final Room room = new Room(signal);

  private static Destination topic(String name) {
    return new Destination(name, false, Message.ANY_PARTITION);
  }

  private FutureTask<Boolean> waitFor(Destination destination, int bytes) {
    int before = room.waiting();
    var call = new FutureTask<>(() -> room.take(destination, bytes));
    new Thread(call).start();
    while (room.waiting() == before && !call.isDone()) {
      Thread.yield();
    }
    return call;
  }

  @Test
  void aFullTopicLeavesRoomForOthersUpToTheTotal() {
    assertTrue(room.tryTake(topic("full"), 32 * MIB));
    assertFalse(room.tryTake(new Destination("full", false, 3), 1));
    for (int i = 0; i < 32; i++) {
      assertTrue(room.tryTake(topic("other" + i), MIB));
      assertFalse(room.tryTake(topic("other" + i), 1));
    }
    assertFalse(room.tryTake(topic("last"), 1));
  }

  @Test
  void aSmallRecordWaitsForAnEarlierLargeOneOfItsTopicOnly() throws Exception {
    assertTrue(room.take(topic("a"), 30 * MIB));
    var large = waitFor(topic("a"), 8 * MIB);
    var small = waitFor(topic("a"), 1);
    assertEquals(2, room.waiting());
    assertTrue(room.take(topic("b"), 1));
    room.release(topic("a"), 10 * MIB);
    assertTrue(large.get() && small.get());

    var refused = waitFor(topic("a"), 8 * MIB);
    signal.stop();
    assertFalse(refused.get());
    room.release(topic("a"), 28 * MIB + 1);
    room.release(topic("b"), 1);
    assertTrue(room.empty());
  }
}
