package dev.tidemill;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import tidemill.v1.ConsumeRequest;
import tidemill.v1.ConsumeStreamRequest;
import tidemill.v1.ConsumeStreamResponse;
import tidemill.v1.ConsumeStreamStart;
import tidemill.v1.PartitionDelivery;
import tidemill.v1.PartitionOffset;
import tidemill.v1.PartitionUpdate;

/** Reads a topic without a group, on the caller's thread and through one stream after the other. */
final class Scan {
  private final Stubs stubs;
  private final Signal signal = new Signal();
  private final String topic;
  private final Integer only;
  private final boolean untilEnd;
  private final Notices notices;
  private final Reopening reopening;
  // For each partition: where the next stream starts, and where it ends.
  private final Map<Integer, Long> positions = new HashMap<>();
  private final Map<Integer, Long> ends = new HashMap<>();
  private final ConsumeRequest request;
  // Only the reading thread changes it, with the signal's monitor.
  private Stream stream;

  Scan(Services services, ReadOptions options) {
    stubs = services.stubs();
    request = options.request.build();
    topic = request.getTopics(0);
    only = options.partition;
    untilEnd = options.untilEnd;
    notices = options.notices;
    reopening = new Reopening(false, services.tally());
    if (options.offset != null) {
      Checks.that(only != null, "offset requires partition");
      positions.put(only, options.offset);
    }
  }

  /** Opens a stream at the current positions. */
  void open() {
    var opened = new Stream();
    synchronized (signal) {
      stream = opened;
      if (signal.stopped()) {
        opened.feed.cancel();
      }
    }
  }

  void stop() {
    synchronized (signal) {
      signal.stop();
      if (stream != null) {
        stream.feed.cancel();
      }
    }
  }

  /** Waits for the next record. Returns null at the end, or after a stop. */
  Received next() throws InterruptedException {
    while (!signal.stopped()) {
      Received record = stream.poll();
      Feed feed = stream.feed;
      if (record != null) {
        return record;
      } else if (!feed.ended()) {
        signal.awaitInterruptibly(Deadline.in(Signal.FOREVER_MS), feed::ready);
      } else if (signal.stopped() || untilEnd && feed.error() == null) {
        return null;
      } else {
        reopen(Objects.requireNonNullElseGet(feed.error(), TidemillException::streamEnded));
      }
    }
    return null;
  }

  private void reopen(TidemillException error) throws InterruptedException {
    if (!reopening.allowedAfter(error)) {
      throw error;
    }
    signal.awaitInterruptibly(Deadline.in(reopening.delayMs(error)), signal::stopped);
    if (!signal.stopped()) {
      reopening.countReconnect(error);
      open();
    }
  }

  private ConsumeRequest.Builder resumed() {
    return request.toBuilder().addAllOffsets(offsets(positions));
  }

  private List<PartitionOffset> offsets(Map<Integer, Long> byPartition) {
    return byPartition.entrySet().stream()
        .map(entry -> new TopicPartition(topic, entry.getKey()).at(entry.getValue()))
        .toList();
  }

  /** A ConsumeStream. It ends only between deliveries, so their ends are the positions. */
  private final class Stream {
    private final Feed feed;
    private final Map<Long, TopicPartition> assignments = new HashMap<>();
    private ConsumeStreamResponse response;
    private int nextDelivery;
    private PartitionDelivery delivery;
    private DeliveryCursor cursor;

    Stream() {
      var start = ConsumeStreamStart.newBuilder().setConsume(resumed());
      start.setUntilEnd(untilEnd).addAllEnds(offsets(ends));
      feed = Feed.open(stubs, signal, only == null ? start : start.addPartitions(only));
    }

    /** Returns the next record that has arrived, or null. */
    Received poll() {
      while (true) {
        if (cursor != null) {
          Received record = cursor.next();
          if (record != null) {
            return record;
          }
          finishDelivery();
        } else if (response == null) {
          response = feed.poll();
          if (response == null) {
            return null;
          }
          startResponse();
        } else if (nextDelivery < response.getDeliveriesCount()) {
          startDelivery(response.getDeliveries(nextDelivery++));
        } else {
          finishResponse();
        }
      }
    }

    private void startResponse() {
      nextDelivery = 0;
      for (var assigned : response.getAssignedList()) {
        if (assigned.getRecreated()) {
          Notices.recreated(topic);
        }
        assignments.put(assigned.getId(), new TopicPartition(topic, assigned.getPartition()));
        positions.put(assigned.getPartition(), assigned.getOffset());
        if (untilEnd && assigned.hasEnd()) {
          ends.put(assigned.getPartition(), assigned.getEnd());
        }
      }
    }

    private void startDelivery(PartitionDelivery next) {
      TopicPartition source = assignments.get(next.getAssignment());
      if (source != null) {
        delivery = next;
        cursor = new DeliveryCursor(source, next);
        if (next.hasGap()) {
          notices.gap(cursor.gap());
        }
      }
    }

    private void finishDelivery() {
      long id = delivery.getAssignment();
      positions.put(assignments.get(id).partition(), cursor.end());
      var update = PartitionUpdate.newBuilder().setAssignment(id).setProcessed(cursor.end());
      feed.send(ConsumeStreamRequest.newBuilder().addUpdates(update).build());
      reopening.reset();
      cursor = null;
      delivery = null;
    }

    private void finishResponse() {
      for (long id : response.getLostList()) {
        // Without a group, only the deletion of the topic ends an assignment.
        TopicPartition source = assignments.remove(id);
        if (source != null) {
          positions.remove(source.partition());
          ends.remove(source.partition());
        }
      }
      response.getFailuresList().forEach(notices::unreadable);
      response = null;
    }
  }
}
