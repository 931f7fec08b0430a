package dev.tidemill;

import java.util.Map;
import tidemill.v1.AdminOuterClass.CreateTopicRequest;
import tidemill.v1.Common.IfExists;

/** A topic to create. */
public final class TopicOptions {
  final CreateTopicRequest.Builder request =
      CreateTopicRequest.newBuilder()
          .setIfNotExists(true)
          .setIfExists(IfExists.IF_EXISTS_MATCH_NAMED);

  private TopicOptions() {}

  /** Names the topic and its number of partitions. */
  public static TopicOptions topic(String name, int partitions) {
    var options = new TopicOptions();
    options.request.setName(name).setPartitions(partitions);
    return options;
  }

  /** Adds settings such as {@code retention.ms}. */
  public TopicOptions config(Map<String, String> config) {
    request.putAllConfig(config);
    return this;
  }

  /** Accepts an existing topic whatever its settings and partitions are, and leaves it as it is. */
  public TopicOptions keepExisting() {
    request.setIfExists(IfExists.IF_EXISTS_KEEP);
    return this;
  }
}
