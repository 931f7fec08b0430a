package dev.tidemill;

import java.time.Instant;
import tidemill.v1.ConsumedRecord;

/** A record that a consumer has received. */
public final class Received extends Delivery {
  private final ConsumedRecord record;

  /** Wraps a record of the generated API, for example to test a handler. */
  public Received(ConsumedRecord record) {
    super(
        record.hasKey() ? record.getKey() : null,
        record.hasValue() ? record.getValue() : null,
        record.getHeadersList());
    this.record = record;
  }

  /** Returns the name of its topic. */
  public String topic() {
    return record.getTopic();
  }

  /** Returns the index of its partition. */
  public int partition() {
    return record.getPartition();
  }

  /** Returns its position in the partition. */
  public long offset() {
    return record.getOffset();
  }

  /** Returns the time that its producer or the broker gave it. */
  public Instant timestamp() {
    return Instant.ofEpochMilli(record.getTimestampMs());
  }

  /** Returns the record as the generated API has it, with all its headers and without a copy. */
  public ConsumedRecord proto() {
    return record;
  }

  @Override
  public String toString() {
    return "offset " + offset() + " of " + topic() + "/" + partition();
  }
}
