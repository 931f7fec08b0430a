package dev.tidemill;

import io.grpc.StatusRuntimeException;
import tidemill.v1.GivenUpInput;
import tidemill.v1.PublishDeadLetterRequest;

/** Copies the records that a consumer gives up to its dead-letter topic. */
final class DeadLetters {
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
        logGone(record.source, record.position());
      }
      return null;
    } catch (StatusRuntimeException failure) {
      var error = TidemillException.from(failure);
      retry.failures++;
      Log.warn("cannot copy " + record + " to " + topic + ": " + error.getMessage());
      return error;
    }
  }

  /** Returns the letter that the broker writes in a transformation's transaction. */
  GivenUpInput letter(Received record, Retry retry) {
    Log.warn("giving " + record + " up to the dead-letter topic " + topic + ": " + retry.error);
    var letter = GivenUpInput.newBuilder().setOffset(record.position()).setAttempts(retry.attempts);
    return letter.setRejected(retry.rejected).setError(retry.error).build();
  }

  static void logGone(TopicPartition source, long position) {
    Log.warn(
        "position " + position + " of " + source + " was removed before it became a dead letter");
  }

  /** Returns false if the record no longer exists. */
  private boolean copy(Received record, Retry retry) {
    var request =
        PublishDeadLetterRequest.newBuilder()
            .setGroup(group)
            .setRecord(record.source.at(record.position()))
            .setDeadLetterTopic(topic)
            .setAttempts(retry.attempts)
            .setRejected(retry.rejected)
            .setError(retry.error);
    return !stubs.messages(Stubs.TIMEOUT_MS).publishDeadLetter(request.build()).getGone();
  }
}
