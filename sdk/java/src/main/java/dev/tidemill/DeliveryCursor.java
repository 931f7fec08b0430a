package dev.tidemill;

import tidemill.v1.Common;
import tidemill.v1.ConsumedGap;
import tidemill.v1.GivenUpInput;
import tidemill.v1.PartitionDelivery;
import tidemill.v1.RedrivenRecord;

/** Yields the records of one delivery of a ConsumeStream, whether they are stored or decoded. */
final class DeliveryCursor {
  private final TopicPartition source;
  private final PartitionDelivery delivery;
  private final int redrivenCount;
  private int nextRedriven;
  private int nextRecord;
  private int nextBatch;
  private StoredBatch batch;

  DeliveryCursor(TopicPartition source, PartitionDelivery delivery) {
    this.source = source;
    this.delivery = delivery;
    redrivenCount = delivery.getRedrivenCount();
  }

  /** Returns the offsets before its records that no longer exist, or null. */
  ConsumedGap gap() {
    if (!delivery.hasGap()) {
      return null;
    }
    var gap = ConsumedGap.newBuilder().setTopic(source.topic()).setPartition(source.partition());
    return gap.setGap(delivery.getGap()).build();
  }

  /** Returns the dead letter that a transformation must send back, or null. */
  GivenUpInput pendingLetter() {
    return delivery.hasPendingLetter() ? delivery.getPendingLetter() : null;
  }

  /** Returns the offset after the last one that the delivery covers. */
  long end() {
    return delivery.getNextOffset();
  }

  /** Returns the next record, or null after the last one. Do not call it again after that. */
  Received next() {
    if (nextRecord < delivery.getRecordsCount()) {
      return restoreOriginal(convert(delivery.getRecords(nextRecord++)));
    }
    while (batch != null || nextBatch < delivery.getBatchesCount()) {
      if (batch == null) {
        batch = new StoredBatch(source, delivery.getBatches(nextBatch++));
      }
      Received record = batch.next();
      if (record == null || record.position() >= end()) {
        close();
      } else if (record.position() >= delivery.getOffset()) {
        return restoreOriginal(record);
      }
    }
    return null;
  }

  /** Frees the batch that is being decoded. */
  void close() {
    if (batch != null) {
      batch.close();
      batch = null;
    }
  }

  /** Gives a record the offset and time of its original, if it is redriven. */
  private Received restoreOriginal(Received record) {
    for (; nextRedriven < redrivenCount; nextRedriven++) {
      RedrivenRecord original = delivery.getRedriven(nextRedriven);
      if (original.getPosition() >= record.position()) {
        return original.getPosition() == record.position()
            ? new Received(record, original)
            : record;
      }
    }
    return record;
  }

  private Received convert(Common.Record record) {
    return new Received(
        source,
        record.getOffset(),
        record.getTimestampMs(),
        record.hasKey() ? record.getKey() : null,
        record.hasValue() ? record.getValue() : null,
        record.getHeadersList());
  }
}
