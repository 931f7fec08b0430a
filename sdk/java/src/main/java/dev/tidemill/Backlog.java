package dev.tidemill;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.function.Consumer;
import tidemill.v1.ConsumedGap;
import tidemill.v1.GivenUpInput;
import tidemill.v1.PartitionDelivery;

/**
 * The unprocessed records of one assignment. Deliveries can be added at any time. Everything else
 * belongs to the turn that is running, or between turns to the holder of the consumer's monitor.
 */
final class Backlog {
  private final TopicPartition source;
  private final Queue<Arrival> arrivals = new ConcurrentLinkedQueue<>();
  private final ArrayDeque<Received> decoded = new ArrayDeque<>(1);
  private DeliveryCursor cursor;
  private Deadline cursorArrived;
  private Deadline firstArrived;
  private long decodedTo = -1;
  private long deliveredTo = -1;
  private long gapsTo;
  private long skipTo;
  private boolean isolated;

  private record Arrival(PartitionDelivery delivery, Deadline time) {}

  Backlog(TopicPartition source) {
    this.source = source;
  }

  void add(PartitionDelivery delivery) {
    arrivals.add(new Arrival(delivery, Deadline.in(0)));
  }

  /** Continues an earlier stream's backlog, which was processed up to this offset. */
  void follow(Backlog earlier, long processed) {
    gapsTo = earlier.gapsTo;
    skipTo = processed;
  }

  /** Returns whether the broker sends nothing more until the decoded records are processed. */
  boolean isolated() {
    return isolated;
  }

  /** Returns whether a delivery has records or offsets that are not decoded yet. */
  boolean undecoded() {
    return cursor != null || !arrivals.isEmpty();
  }

  /** Returns the number of decoded records. */
  int size() {
    return decoded.size();
  }

  /** Returns when the first decoded record arrived. */
  Deadline firstArrived() {
    return firstArrived;
  }

  /** Returns the offset before which everything is processed, or -1 if that is not known yet. */
  long position() {
    return decoded.isEmpty() ? decodedTo : decoded.peek().position();
  }

  /** Returns the end of the last delivery that is decoded completely, or -1. */
  long deliveredTo() {
    return deliveredTo;
  }

  /** Starts on the next delivery, unless one is open. Returns false if there is none. */
  boolean open(Consumer<ConsumedGap> onGap) {
    Arrival next = cursor == null ? arrivals.poll() : null;
    if (next != null) {
      cursor = new DeliveryCursor(source, next.delivery());
      cursorArrived = next.time();
      isolated = next.delivery().getIsolated();
      ConsumedGap gap = cursor.gap();
      // After a pause or a back-off, the same gap can arrive again, or a longer one.
      if (gap != null && gap.getGap().getTo() > gapsTo) {
        var range = gap.getGap().toBuilder().setFrom(Math.max(gapsTo, gap.getGap().getFrom()));
        gapsTo = range.getTo();
        onGap.accept(gap.toBuilder().setGap(range).build());
      }
    }
    return cursor != null;
  }

  /** Returns the dead letter that the open delivery asks for, or null. */
  GivenUpInput pendingLetter() {
    return cursor == null ? null : cursor.pendingLetter();
  }

  /** Returns the first unprocessed record, or null if the open delivery has no more. */
  Received first() {
    if (decoded.isEmpty() && cursor != null) {
      decode();
    }
    return decoded.peek();
  }

  /** Decodes deliveries until it has this many records, or none is left. */
  void fill(int count, Consumer<ConsumedGap> onGap) {
    while (decoded.size() < count && open(onGap)) {
      decode();
    }
  }

  /** Returns the decoded records in a new list. */
  List<Received> list() {
    return new ArrayList<>(decoded);
  }

  /** Removes the first records, which are processed. */
  void remove(int count) {
    for (int i = 0; i < count; i++) {
      decoded.remove();
    }
  }

  void clear() {
    arrivals.clear();
    decoded.clear();
    decodedTo = -1;
    if (cursor != null) {
      cursor.close();
      cursor = null;
    }
  }

  private void decode() {
    Received record = cursor.next();
    while (record != null && record.position() < skipTo) {
      record = cursor.next();
    }
    if (record == null) {
      deliveredTo = cursor.end();
      decodedTo = deliveredTo;
      cursor = null;
      return;
    } else if (decoded.isEmpty()) {
      firstArrived = cursorArrived;
    }
    decoded.add(record);
    decodedTo = record.position() + 1;
  }
}
