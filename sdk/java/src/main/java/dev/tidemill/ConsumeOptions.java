package dev.tidemill;

import java.time.Instant;
import java.util.List;
import java.util.Objects;
import java.util.function.Consumer;
import tidemill.v1.ConsumeFailure;
import tidemill.v1.ConsumeRequest;
import tidemill.v1.ConsumedGap;
import tidemill.v1.Group.StartAt;

/**
 * What a consumer reads, and how it treats failures. The callbacks run on the handler's thread, and
 * one that throws stops the consumer.
 */
public final class ConsumeOptions {
  private static final int REVOKE_TIMEOUT_MS = 300_000;

  final ConsumeRequest.Builder request =
      ConsumeRequest.newBuilder()
          .setReportRevocations(true)
          .setReportFailures(true)
          .setAllowRenewal(true)
          .setRevokeTimeoutMs(REVOKE_TIMEOUT_MS);
  boolean waitForCreation;
  ErrorCallback onError = ConsumeOptions::logAndRetry;
  Consumer<ConsumedGap> onGap = ConsumeOptions::logGap;
  Consumer<ConsumeFailure> onUnreadable = ConsumeOptions::logUnreadable;

  private ConsumeOptions() {}

  /** Reads these topics. */
  public static ConsumeOptions topics(String... topics) {
    var options = new ConsumeOptions();
    options.request.addAllTopics(List.of(topics));
    return options;
  }

  /** Reads every topic whose whole name matches this regular expression, also future ones. */
  public static ConsumeOptions pattern(String pattern) {
    var options = new ConsumeOptions();
    options.request.setPattern(Checks.notEmpty("pattern", pattern));
    return options;
  }

  /** Sets the consumer group, which is required. */
  public ConsumeOptions group(String group) {
    request.setGroup(Checks.notEmpty("group", group));
    return this;
  }

  /** Starts at the end of partitions without a committed offset, instead of their beginning. */
  public ConsumeOptions startAtLatest() {
    request.setStartAt(StartAt.newBuilder().setLatest(true));
    return this;
  }

  /** Starts at this time in partitions without a committed offset. */
  public ConsumeOptions startAt(Instant time) {
    request.setStartAt(StartAt.newBuilder().setTimestampMs(time.toEpochMilli()));
    return this;
  }

  /**
   * Waits for a topic that does not exist, instead of failing, and logs what it waits for. A
   * transformation also waits for the topics of its outputs.
   */
  public ConsumeOptions waitForCreation() {
    waitForCreation = true;
    return this;
  }

  /** Sets what happens when the handler throws. By default it is logged and retried. */
  public ConsumeOptions onError(ErrorCallback callback) {
    onError = Objects.requireNonNull(callback, "callback");
    return this;
  }

  /** Sets the callback for records that no longer exist. By default they are logged. */
  public ConsumeOptions onGap(Consumer<ConsumedGap> callback) {
    onGap = Objects.requireNonNull(callback, "callback");
    return this;
  }

  /** Sets the callback for a partition that stays unreadable. By default it is logged. */
  public ConsumeOptions onUnreadable(Consumer<ConsumeFailure> callback) {
    onUnreadable = Objects.requireNonNull(callback, "callback");
    return this;
  }

  private static Decision logAndRetry(Received record, Exception error, int attempt) {
    Log.warn("the handler failed in attempt " + attempt + " for " + record, error);
    return Decision.RETRY;
  }

  private static void logGap(ConsumedGap gap) {
    var range = gap.getGap();
    Log.warn(
        "offsets %d to %d of %s/%d no longer exist: %s"
            .formatted(
                range.getFrom(),
                range.getTo() - 1,
                gap.getTopic(),
                gap.getPartition(),
                range.getKind()));
  }

  private static void logUnreadable(ConsumeFailure failure) {
    String reason = TidemillException.from(failure.getError()).getMessage();
    Log.warn("cannot read " + failure.getTopic() + "/" + failure.getPartition() + ": " + reason);
  }

  /** What to do with a record whose handler has thrown. */
  public enum Decision {
    /** Calls the handler again after a backoff. */
    RETRY,
    /** Treats the record as processed. */
    SKIP,
    /** Ends the consumer with the handler's exception, without committing the record. */
    STOP
  }

  /** Sees each failure of a handler. */
  @FunctionalInterface
  public interface ErrorCallback {
    /** Decides how to continue. The attempts count from 1, and start again after a reconnect. */
    Decision decide(Received record, Exception error, int attempt);
  }
}
