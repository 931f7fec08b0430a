package dev.tidemill;

import com.google.protobuf.ByteString;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import tidemill.v1.Common;
import tidemill.v1.OutgoingMessage;

/**
 * A record to publish to a topic, or a message to send to a queue. It copies the arrays that it is
 * given, and later changes do not affect what was already published.
 */
public final class Message {
  static final String TRACEPARENT = "traceparent";
  static final int ANY_PARTITION = -1;

  private final ByteString value;
  private final List<Common.Header> headers = new ArrayList<>(0);
  private ByteString key;
  private long timestampMs;
  private OutgoingMessage.Builder queueOptions;
  int partition = ANY_PARTITION;
  String idempotencyKey;

  private Message(ByteString value) {
    this.value = value;
  }

  /** Returns a message with this value, or a {@link #tombstone} if it is null. */
  public static Message of(byte[] value) {
    return new Message(value == null ? null : ByteString.copyFrom(value));
  }

  /** Returns a message with this text in UTF-8, or a {@link #tombstone} if it is null. */
  public static Message of(String value) {
    return new Message(value == null ? null : ByteString.copyFromUtf8(value));
  }

  /** Returns a record without a value, which deletes its key in a compacted topic. */
  public static Message tombstone() {
    return new Message(null);
  }

  /** Sets the key, or removes it if it is null. Messages with the same key keep their order. */
  public Message key(byte[] key) {
    this.key = key == null ? null : ByteString.copyFrom(key);
    return this;
  }

  /** Sets the key to this text in UTF-8, or removes it if the text is null. */
  public Message key(String key) {
    this.key = key == null ? null : ByteString.copyFromUtf8(key);
    return this;
  }

  /** Adds a header, whose value may be null. Names may repeat. */
  public Message header(String name, byte[] value) {
    var header = Common.Header.newBuilder().setKey(name);
    headers.add((value == null ? header : header.setValue(ByteString.copyFrom(value))).build());
    return this;
  }

  /** Adds a header whose value is this text in UTF-8. */
  public Message header(String name, String value) {
    headers.add(textHeader(name, value));
    return this;
  }

  /** Sets the W3C trace context, which is stored as the header {@code traceparent}. */
  public Message traceparent(String traceparent) {
    headers.removeIf(header -> header.getKey().equals(TRACEPARENT));
    return header(TRACEPARENT, traceparent);
  }

  /**
   * Returns a copy that also has a trace's headers, except those that it has already. A message
   * with its own {@code traceparent} gets none of them.
   */
  public Message withTrace(Map<String, String> trace) {
    var copy = new Message(value);
    copy.headers.addAll(headersWith(textHeaders(trace)));
    copy.key = key;
    copy.timestampMs = timestampMs;
    copy.queueOptions = queueOptions == null ? null : queueOptions.clone();
    copy.partition = partition;
    copy.idempotencyKey = idempotencyKey;
    return copy;
  }

  /**
   * For a topic: sets a key of up to 128 bytes. Publishing the same record with the same key writes
   * nothing and returns the first one's place, for {@code dedup.window.ms} or else up to an hour.
   * Such a record is a request of its own, so it is not ordered with other pending records.
   */
  public Message idempotencyKey(String key) {
    int bytes = ByteString.copyFromUtf8(Checks.notEmpty("idempotencyKey", key)).size();
    Checks.range("length of idempotencyKey in bytes", bytes, 1, 128);
    idempotencyKey = key;
    return this;
  }

  /** For a topic: names the partition, whatever the key is. */
  public Message partition(int partition) {
    this.partition = (int) Checks.range("partition", partition, 0, Integer.MAX_VALUE);
    return this;
  }

  /** For a topic: sets the timestamp. The default is the broker's time. */
  public Message timestamp(Instant timestamp) {
    timestampMs = timestamp.toEpochMilli();
    return this;
  }

  /** For a queue: keeps the message invisible for this long. */
  public Message delay(Duration delay) {
    queueOptions().setDelayMs(Checks.range("delay in ms", delay.toMillis(), 0, Long.MAX_VALUE));
    return this;
  }

  /** For a queue: lets the message expire this long after it is sent. */
  public Message ttl(Duration ttl) {
    queueOptions().setTtlMs(Checks.range("ttl in ms", ttl.toMillis(), 1, Long.MAX_VALUE));
    return this;
  }

  /** For a queue: sets the priority. Higher priorities are delivered first. */
  public Message priority(int priority) {
    queueOptions().setPriority((int) Checks.range("priority", priority, 0, 255));
    return this;
  }

  /** For a queue: sets the id by which the queue recognises a duplicate. */
  public Message dedupId(String id) {
    queueOptions().setDedupId(id);
    return this;
  }

  boolean traced() {
    return hasHeader(TRACEPARENT);
  }

  void checkForTopic() {
    Checks.that(queueOptions == null, "delay, ttl, priority and dedupId apply only to queues");
  }

  void checkForQueue() {
    Checks.that(
        partition == ANY_PARTITION && timestampMs == 0 && value != null,
        "partition, timestamp and tombstone apply only to topics");
    Checks.that(idempotencyKey == null, "idempotencyKey applies only to topics: use dedupId");
  }

  /** Converts a checked message for a topic, with a trace as in {@link #withTrace}. */
  Common.Record toRecord(List<Common.Header> trace) {
    var record = Common.Record.newBuilder().setTimestampMs(timestampMs);
    if (key != null) {
      record.setKey(key);
    }
    if (value != null) {
      record.setValue(value);
    }
    if (!headers.isEmpty() || !trace.isEmpty()) {
      record.addAllHeaders(headersWith(trace));
    }
    return record.build();
  }

  /** The same for a queue. */
  OutgoingMessage toOutgoing(List<Common.Header> trace) {
    var message = queueOptions == null ? OutgoingMessage.newBuilder() : queueOptions.clone();
    if (key != null) {
      message.setKey(key);
    }
    return message.setBody(value).addAllHeaders(headersWith(trace)).build();
  }

  private List<Common.Header> headersWith(List<Common.Header> trace) {
    if (trace.isEmpty() || traced()) {
      return headers;
    }
    var all = new ArrayList<>(headers);
    for (Common.Header header : trace) {
      if (!hasHeader(header.getKey())) {
        all.add(header);
      }
    }
    return all;
  }

  private boolean hasHeader(String name) {
    for (Common.Header header : headers) {
      if (header.getKey().equals(name)) {
        return true;
      }
    }
    return false;
  }

  private OutgoingMessage.Builder queueOptions() {
    if (queueOptions == null) {
      queueOptions = OutgoingMessage.newBuilder();
    }
    return queueOptions;
  }

  static List<Common.Header> textHeaders(Map<String, String> texts) {
    return texts.entrySet().stream().map(e -> textHeader(e.getKey(), e.getValue())).toList();
  }

  static Common.Header textHeader(String name, String value) {
    return Common.Header.newBuilder().setKey(name).setValue(ByteString.copyFromUtf8(value)).build();
  }
}
