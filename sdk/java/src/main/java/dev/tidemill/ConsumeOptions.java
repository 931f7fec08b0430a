package dev.tidemill;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Objects;
import java.util.OptionalLong;
import java.util.function.Consumer;
import java.util.regex.Pattern;
import java.util.regex.PatternSyntaxException;
import tidemill.v1.ConsumeFailure;
import tidemill.v1.ConsumeRequest;
import tidemill.v1.ConsumeStreamStart;
import tidemill.v1.ConsumedGap;
import tidemill.v1.Group.StartAt;

/**
 * What a consumer reads, and how it treats failures. The callbacks run on a handler's thread, and
 * one that throws stops the consumer. They overlap with handlers only with {@link #concurrency}.
 */
public final class ConsumeOptions {
  private static final int REVOKE_TIMEOUT_MS = 300_000;
  private static final int DEFAULT_BATCH_SIZE = 500;
  private static final long DEFAULT_BATCH_WAIT_MS = 100;

  final ConsumeRequest.Builder request =
      ConsumeRequest.newBuilder()
          .setReportFailures(true)
          .setAllowRenewal(true)
          .setRevokeTimeoutMs(REVOKE_TIMEOUT_MS);
  boolean waitForCreation;
  ErrorCallback onError = ConsumeOptions::logAndRetry;
  Notices notices = Notices.LOGGED;
  boolean atMostOnce;
  boolean cancelOnLoss;
  // These are null until they are set.
  AssignedCallback onAssigned;
  String deadLetterTopic;
  Integer maxAttempts;
  private Long giveUpAfterMs;
  private String name;
  private Integer concurrency;
  private Integer batchSize;
  private Long batchWaitMs;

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

  /**
   * Sets how many partitions are handled at once, each in order and on a virtual thread. The
   * default is 1, and the limit is 10,000.
   */
  public ConsumeOptions concurrency(int handlers) {
    concurrency = (int) Checks.range("concurrency", handlers, 1, 10_000);
    return this;
  }

  /** For a batch handler: sets the most records in a list, up to 100,000. The default is 500. */
  public ConsumeOptions batchSize(int records) {
    batchSize = (int) Checks.range("batchSize", records, 1, 100_000);
    return this;
  }

  /** For a batch handler: sets how long a list may wait to fill, up to a minute: 100 ms. */
  public ConsumeOptions batchWait(Duration wait) {
    batchWaitMs = Checks.range("batchWait in ms", Checks.timeLimit("batchWait", wait), 0, 60_000);
    return this;
  }

  /**
   * Copies a record to this existing topic and continues, once the handler has thrown {@link
   * Job.Reject} for it, or it has kept failing or ending the process for {@link #giveUpAfter}.
   */
  public ConsumeOptions deadLetterTopic(String topic) {
    deadLetterTopic = Checks.notEmpty("deadLetterTopic", topic);
    return this;
  }

  /**
   * Sets how long a record is retried, from 1 second to 366 days. The default is 1 hour. The record
   * becomes a dead letter at a failure that is at least its fifth, and this long after its first.
   * Pauses do not count.
   */
  public ConsumeOptions giveUpAfter(Duration time) {
    giveUpAfterMs = Checks.giveUpAfter(time);
    return this;
  }

  /**
   * Replaces {@link #giveUpAfter} with a number of failures. A short outage can then make dead
   * letters of good records.
   */
  public ConsumeOptions maxAttempts(int attempts) {
    maxAttempts = (int) Checks.range("maxAttempts", attempts, 1, Integer.MAX_VALUE);
    return this;
  }

  /**
   * Sets the name that describing the group shows, cut to 128 bytes. The default is the instance,
   * or else HOST-PID.
   */
  public ConsumeOptions name(String name) {
    this.name = Checks.notEmpty("name", name);
    return this;
  }

  /**
   * Makes this a static member with a stable name, such as a StatefulSet pod's. Its partitions then
   * wait for it while it restarts, for the group's session timeout. It fails with FENCED_MEMBER
   * when another member takes the instance over.
   */
  public ConsumeOptions instance(String instance) {
    request.setInstance(Checks.notEmpty("instance", instance));
    return this;
  }

  /** Commits each record or list before the handler gets it, and never retries it. */
  public ConsumeOptions atMostOnce() {
    atMostOnce = true;
    return this;
  }

  /**
   * Interrupts a running handler when its partition is lost, because another member may then have
   * it. The result of that call is ignored. By default the handler finishes.
   */
  public ConsumeOptions cancelOnLoss() {
    cancelOnLoss = true;
    return this;
  }

  /**
   * Chooses where each newly assigned partition starts, for example at a position from your
   * database. The callback runs like a handler of that partition, before its first record.
   */
  public ConsumeOptions onAssigned(AssignedCallback callback) {
    onAssigned = Objects.requireNonNull(callback, "callback");
    return this;
  }

  /** Sets what happens when the handler throws. By default it is logged and retried. */
  public ConsumeOptions onError(ErrorCallback callback) {
    onError = Objects.requireNonNull(callback, "callback");
    return this;
  }

  /** Sets the callback for records that no longer exist. By default they are logged. */
  public ConsumeOptions onGap(Consumer<ConsumedGap> callback) {
    notices = new Notices(Objects.requireNonNull(callback, "callback"), notices.onUnreadable());
    return this;
  }

  /** Sets the callback for a partition that stays unreadable. By default it is logged. */
  public ConsumeOptions onUnreadable(Consumer<ConsumeFailure> callback) {
    notices = new Notices(notices.onGap(), Objects.requireNonNull(callback, "callback"));
    return this;
  }

  int concurrencyOrDefault() {
    return Objects.requireNonNullElse(concurrency, 1);
  }

  int batchSizeOrDefault() {
    return Objects.requireNonNullElse(batchSize, DEFAULT_BATCH_SIZE);
  }

  long batchWaitMsOrDefault() {
    return Objects.requireNonNullElse(batchWaitMs, DEFAULT_BATCH_WAIT_MS);
  }

  /** Returns the start of a consumer's stream, without its resumption. The name may be null. */
  ConsumeStreamStart.Builder toStart(String defaultName) {
    Checks.notEmpty("group", request.getGroup());
    String given = name == null ? defaultName : name;
    if (given == null && !request.getInstance().isEmpty()) {
      given = request.getInstance();
    }
    return ConsumeStreamStart.newBuilder()
        .setConsume(request.clone().setMemberName(Texts.name(given)))
        .setDeadLetterTopic(Objects.requireNonNullElse(deadLetterTopic, ""))
        .setGiveUpAfterMs(Objects.requireNonNullElse(giveUpAfterMs, 0L))
        .setMaxAttempts(Objects.requireNonNullElse(maxAttempts, 0));
  }

  /** Throws unless the options fit together, and fit a handler of lists or of single records. */
  void checkForConsumer(boolean lists) {
    Checks.that(lists || batchSize == null, "batchSize applies only to consumeBatches");
    Checks.that(lists || batchWaitMs == null, "batchWait applies only to consumeBatches");
    Checks.that(!(cancelOnLoss && atMostOnce), "cancelOnLoss cannot be combined with atMostOnce");
    if (deadLetterTopic == null) {
      Checks.that(maxAttempts == null, "maxAttempts requires deadLetterTopic");
      Checks.that(giveUpAfterMs == null, "giveUpAfter requires deadLetterTopic");
      return;
    }
    Checks.that(
        giveUpAfterMs == null || maxAttempts == null,
        "giveUpAfter cannot be combined with maxAttempts");
    Checks.that(!atMostOnce, "deadLetterTopic cannot be combined with atMostOnce");
    Checks.that(
        !reads(deadLetterTopic),
        "invalid deadLetterTopic " + deadLetterTopic + ": expected a topic that is not consumed");
  }

  void checkForTransformation() {
    Checks.that(!atMostOnce, "atMostOnce does not apply to transform");
    Checks.that(onAssigned == null, "onAssigned does not apply to transform");
    checkForConsumer(false);
  }

  private boolean reads(String topic) {
    try {
      return request.getTopicsList().contains(topic)
          || Pattern.matches(request.getPattern(), topic);
    } catch (PatternSyntaxException otherDialect) {
      // The broker's syntax decides whether the pattern is valid, and it differs from Java's.
      Log.warn("cannot check that the pattern excludes the dead-letter topic " + topic);
      return false;
    }
  }

  private static Decision logAndRetry(Received record, Exception error, int attempt) {
    Log.handlerFailed("the handler failed in attempt " + attempt + " for " + record, error);
    return Decision.RETRY;
  }

  /** What to do with a record whose handler has thrown. */
  public enum Decision {
    /** Calls the handler again after a backoff, unless the record is now a dead letter. */
    RETRY,
    /** Treats the record as processed. */
    SKIP,
    /** Ends the consumer with the handler's exception, without committing the record. */
    STOP
  }

  /** Chooses where a partition starts. */
  @FunctionalInterface
  public interface AssignedCallback {
    /**
     * Returns the {@linkplain Received#position position} of the first record to handle, or nothing
     * to start at this offset, which is the group's. Whatever it throws ends the consumer.
     */
    OptionalLong start(String topic, int partition, long offset) throws Exception;
  }

  /** Sees each failure of a handler. */
  @FunctionalInterface
  public interface ErrorCallback {
    /**
     * Decides how to continue. The attempts count from 1, and start again in a new assignment. An
     * {@link Error} arrives as the cause of an {@link java.util.concurrent.ExecutionException}.
     */
    Decision decide(Received record, Exception error, int attempt);
  }
}
