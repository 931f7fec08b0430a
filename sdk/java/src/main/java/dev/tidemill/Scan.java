package dev.tidemill;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.function.BooleanSupplier;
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
  private final Long untilMs;
  private final long patienceMs;
  private final Notices notices;
  private final Reopening reopening;
  // For each partition: where the next stream starts, and where it ends.
  private final Map<Integer, Long> positions = new HashMap<>();
  private final Map<Integer, Long> ends = new HashMap<>();
  private final ConsumeRequest request;
  // Only the reading thread changes it, with the signal's monitor.
  private Stream stream;
  // It is null once it has been called.
  private Runnable onCaughtUp;
  // How long the reader has waited since the last delivery, and the last reason for that or null.
  private long waitedNanos;
  private String obstacle;
  private boolean cutShort;

  Scan(Services services, ReadOptions options) {
    stubs = services.stubs();
    request = options.request.build();
    topic = request.getTopics(0);
    only = options.partition;
    untilEnd = options.untilEnd;
    untilMs = options.untilMs;
    patienceMs = options.patienceMs;
    onCaughtUp = options.onCaughtUp;
    Checks.that(
        onCaughtUp == null || !untilEnd,
        "onCaughtUp cannot be combined with untilEnd or untilTime");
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
      // The remaining responses of a completed stream show whether the read is complete.
      if (stream != null && !stream.feed.completed()) {
        stream.feed.cancel();
      }
    }
  }

  /** Waits for the next record. Returns null at the end, or after a stop if it has none. */
  Received next() throws InterruptedException {
    while (!signal.stopped()) {
      Received record = stream.poll();
      Feed feed = stream.feed;
      if (record != null) {
        return record;
      } else if (!feed.ended()) {
        await(Signal.FOREVER_MS, feed::ready);
      } else if (untilEnd && feed.completed()) {
        return null;
      } else if (!signal.stopped()) {
        reopen(Objects.requireNonNullElseGet(feed.error(), TidemillException::streamEnded));
      }
    }
    if (untilEnd && (cutShort || !stream.feed.completed() || stream.poll() != null)) {
      cutShort = true;
      String text = "the read of " + topic + " was closed before it reached its end";
      throw TidemillException.local("WRONG_STATE", false, text);
    }
    return null;
  }

  /** Waits for the condition or the time. It fails if that uses up the patience for an end. */
  private void await(long millis, BooleanSupplier condition) throws InterruptedException {
    boolean limited = untilEnd || onCaughtUp != null;
    Deadline began = Deadline.in(0);
    Deadline limit = limited ? new Deadline(began.plus(patienceMs).nanos() - waitedNanos) : null;
    signal.awaitInterruptibly(Deadline.earlier(began.plus(millis), limit), condition);
    waitedNanos += Deadline.in(0).nanos() - began.nanos();
    if (limited && limit.passed() && !signal.stopped()) {
      String text =
          "the read of " + topic + " made no progress for " + patienceMs / 1000 + " seconds";
      throw TidemillException.local(
          "DEADLINE_EXCEEDED", true, obstacle == null ? text : text + ": " + obstacle);
    }
  }

  private void reopen(TidemillException error) throws InterruptedException {
    if (!reopening.allowedAfter(error)) {
      throw error;
    }
    obstacle = error.getMessage();
    await(reopening.delayMs(error), signal::stopped);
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
    private boolean accepted;

    Stream() {
      var start = ConsumeStreamStart.newBuilder().setConsume(resumed());
      start.setUntilEnd(untilEnd).addAllEnds(offsets(ends)).setReportCaughtUp(onCaughtUp != null);
      if (untilMs != null) {
        start.setUntilMs(untilMs);
      }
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
      if (!accepted && (untilMs != null || onCaughtUp != null)) {
        String ability = untilMs == null ? "report that a read is caught up" : "read until a time";
        TidemillException.requireSupport(response.getSupportsModes(), ability);
      }
      accepted = true;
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
      waitedNanos = 0;
      obstacle = null;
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
      ConsumeStreamResponse finished = response;
      response = null;
      for (var failure : finished.getFailuresList()) {
        obstacle = TidemillException.from(failure.getError()).getMessage();
        notices.unreadable(failure);
      }
      if (finished.getCaughtUp() && onCaughtUp != null) {
        Runnable callback = onCaughtUp;
        onCaughtUp = null;
        Notices.call(Runnable::run, callback);
      }
    }
  }
}
