package dev.tidemill;

import java.util.ArrayDeque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import tidemill.v1.ConsumeRequest;
import tidemill.v1.ConsumeResponse;
import tidemill.v1.ConsumeStreamRequest;
import tidemill.v1.ConsumeStreamResponse;
import tidemill.v1.ConsumeStreamStart;
import tidemill.v1.ConsumedGap;
import tidemill.v1.Group.StartAt;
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
  private ConsumeRequest request;
  // Only the reading thread changes it, with the signal's monitor.
  private Stream stream;

  /** One stream of either method. */
  private interface Stream {
    Feed<?, ?> feed();

    /** Returns the next record that has arrived, or null. */
    Received poll();
  }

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
    use(new Current());
  }

  void stop() {
    synchronized (signal) {
      signal.stop();
      if (stream != null) {
        stream.feed().cancel();
      }
    }
  }

  /** Waits for the next record. Returns null at the end, or after a stop. */
  Received next() throws InterruptedException {
    while (!signal.stopped()) {
      Received record = stream.poll();
      Feed<?, ?> feed = stream.feed();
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
    if (stream instanceof Current && error.unimplemented()) {
      if (untilEnd) {
        String text = "untilEnd needs brokers of version 0.5.0 or later";
        throw TidemillException.local("UNSUPPORTED", false, text);
      }
      use(new Older());
    } else if (!reopening.allowedAfter(error)) {
      throw error;
    } else {
      signal.awaitInterruptibly(Deadline.in(reopening.delayMs(error)), signal::stopped);
      reopening.countReconnect(signal, error);
      if (!signal.stopped()) {
        open();
      }
    }
  }

  private void use(Stream opened) {
    synchronized (signal) {
      stream = opened;
      if (signal.stopped()) {
        opened.feed().cancel();
      }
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
  private final class Current implements Stream {
    private final Feed<ConsumeStreamRequest, ConsumeStreamResponse> feed;
    private final Map<Long, TopicPartition> assignments = new HashMap<>();
    private ConsumeStreamResponse response;
    private int nextDelivery;
    private PartitionDelivery delivery;
    private DeliveryCursor cursor;

    Current() {
      var start = ConsumeStreamStart.newBuilder().setConsume(resumed());
      start.setUntilEnd(untilEnd).addAllEnds(offsets(ends));
      feed = Feed.stream(stubs, signal, only == null ? start : start.addPartitions(only));
    }

    @Override
    public Feed<?, ?> feed() {
      return feed;
    }

    @Override
    public Received poll() {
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

  /** A Consume stream, for brokers before 0.5.0. It delivers every partition. */
  private final class Older implements Stream {
    private final Feed<ConsumeRequest, ConsumeResponse> feed;
    private final ArrayDeque<Received> records = new ArrayDeque<>();

    Older() {
      ConsumeRequest.Builder from = resumed();
      if (only != null && positions.containsKey(only)) {
        // The start then applies only to the partitions whose records are dropped.
        from.setStartAt(StartAt.newBuilder().setLatest(true));
      }
      feed = Feed.consume(stubs, signal, from.build());
      if (request.getStartAt().getLatest()) {
        // Consume does not report where it starts, and a later stream must not skip new records.
        var now = StartAt.newBuilder().setTimestampMs(System.currentTimeMillis());
        request = request.toBuilder().setStartAt(now).build();
      }
    }

    @Override
    public Feed<?, ?> feed() {
      return feed;
    }

    @Override
    public Received poll() {
      while (records.isEmpty()) {
        ConsumeResponse response = feed.poll();
        if (response == null) {
          return null;
        }
        accept(response);
      }
      return records.remove();
    }

    private void accept(ConsumeResponse response) {
      reopening.reset();
      if (response.getRecreatedTopicsCount() > 0) {
        Notices.recreated(topic);
        positions.replaceAll((partition, old) -> 0L);
      }
      for (ConsumedGap gap : response.getGapsList()) {
        if (wanted(gap.getPartition())) {
          positions.put(gap.getPartition(), gap.getGap().getTo());
          notices.gap(gap);
        }
      }
      for (var record : response.getRecordsList()) {
        if (wanted(record.getPartition())) {
          positions.merge(record.getPartition(), record.getOffset() + 1, Math::max);
          records.add(new Received(record));
        }
      }
      response.getFailuresList().stream()
          .filter(failure -> wanted(failure.getPartition()))
          .forEach(notices::unreadable);
    }

    private boolean wanted(int partition) {
      return only == null || only == partition;
    }
  }
}
