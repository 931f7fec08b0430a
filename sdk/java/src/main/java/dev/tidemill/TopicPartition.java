package dev.tidemill;

import tidemill.v1.PartitionOffset;

/** Identifies a partition. */
record TopicPartition(String topic, int partition) {
  PartitionOffset at(long offset) {
    return PartitionOffset.newBuilder()
        .setTopic(topic)
        .setPartition(partition)
        .setOffset(offset)
        .build();
  }

  @Override
  public String toString() {
    return topic + "/" + partition;
  }
}
