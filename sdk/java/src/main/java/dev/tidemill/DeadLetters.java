package dev.tidemill;

import io.grpc.StatusRuntimeException;
import tidemill.v1.PublishDeadLetterRequest;
import tidemill.v1.PublishRequest;

/** Copies the records that a consumer gives up to its dead-letter topic. */
final class DeadLetters {
  private static final String RESERVED_PREFIX = "tidemill-";

  private final Stubs stubs;
  private final Tally tally;
  private final String group;
  final String topic;

  DeadLetters(Services services, String group, String topic) {
    stubs = services.stubs();
    tally = services.tally();
    this.group = group;
    this.topic = topic;
  }

  /** Throws unless the topic exists and the client may write to it. */
  void check() {
    try {
      new Destination(topic, false, Message.ANY_PARTITION).init(stubs, Stubs.TIMEOUT_MS, null);
    } catch (StatusRuntimeException failure) {
      throw TidemillException.from(failure);
    }
  }

  /** Makes one attempt. Returns its logged error, or null if the record counts as processed. */
  TidemillException write(Received record, Retry retry) {
    try {
      if (copy(record, retry)) {
        tally.deadLetters.increment();
        Log.warn("wrote " + record + " to the dead-letter topic " + topic + ": " + retry.error);
      } else {
        logGone(record.source, record.offset());
      }
      return null;
    } catch (StatusRuntimeException failure) {
      var error = TidemillException.from(failure);
      retry.failures++;
      Log.warn("cannot copy " + record + " to " + topic + ": " + error.getMessage());
      return error;
    }
  }

  static void logGone(TopicPartition source, long offset) {
    Log.warn("offset " + offset + " of " + source + " was removed before it became a dead letter");
  }

  /** Returns false if the record no longer exists. */
  private boolean copy(Received record, Retry retry) {
    var request =
        PublishDeadLetterRequest.newBuilder()
            .setGroup(group)
            .setRecord(record.source.at(record.offset()))
            .setDeadLetterTopic(topic)
            .setAttempts(retry.attempts)
            .setRejected(retry.rejected)
            .setError(retry.error);
    try {
      return !stubs.messages(Stubs.TIMEOUT_MS).publishDeadLetter(request.build()).getGone();
    } catch (StatusRuntimeException failure) {
      if (!TidemillException.from(failure).unimplemented()) {
        throw failure;
      }
    }
    // The call fails if its only record does.
    stubs.messages(Stubs.TIMEOUT_MS).publish(ownCopy(record, retry));
    return true;
  }

  /** Builds the dead letter for a broker that cannot do that itself. */
  private PublishRequest ownCopy(Received record, Retry retry) {
    var request = PublishRequest.newBuilder().setTopic(topic);
    var copy = request.addRecordsBuilder();
    copy.setTimestampMs(Math.max(0, record.timestamp().toEpochMilli()));
    if (record.key != null) {
      copy.setKey(record.key);
    }
    if (record.value != null) {
      copy.setValue(record.value);
    }
    record.headers.stream()
        .filter(header -> !header.getKey().startsWith(RESERVED_PREFIX))
        .forEach(copy::addHeaders);
    String reason = retry.rejected ? "rejected" : "max-deliveries";
    copy.addHeaders(Message.textHeader("tidemill-origin-queue", group))
        .addHeaders(Message.textHeader("tidemill-origin-topic", record.topic()))
        .addHeaders(Message.textHeader("tidemill-origin-partition", "" + record.partition()))
        .addHeaders(Message.textHeader("tidemill-origin-offset", "" + record.offset()))
        .addHeaders(Message.textHeader("tidemill-deliveries", "" + retry.attempts))
        .addHeaders(Message.textHeader("tidemill-dead-letter-reason", reason))
        .addHeaders(Message.textHeader("tidemill-last-error", retry.error));
    return request.build();
  }
}
