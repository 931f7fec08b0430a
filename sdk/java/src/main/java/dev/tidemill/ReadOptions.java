package dev.tidemill;

import java.time.Instant;
import java.util.Objects;
import java.util.function.Consumer;
import tidemill.v1.ConsumeFailure;
import tidemill.v1.ConsumeRequest;
import tidemill.v1.ConsumedGap;
import tidemill.v1.Group.StartAt;

/**
 * What to read without a group. By default that is every partition, from its earliest record and
 * for ever. The callbacks run on the thread that iterates, and one that throws closes the reader.
 */
public final class ReadOptions {
  final ConsumeRequest.Builder request =
      ConsumeRequest.newBuilder().setReportFailures(true).setAllowRenewal(true);
  Integer partition;
  Long offset;
  boolean untilEnd;
  Long untilMs;
  Runnable onCaughtUp;
  // How long a read waits for progress towards its end.
  long patienceMs = 90_000;
  Notices notices = Notices.LOGGED;

  private ReadOptions() {}

  /** Reads this topic. */
  public static ReadOptions topic(String name) {
    var options = new ReadOptions();
    options.request.addTopics(Checks.notEmpty("topic", name));
    return options;
  }

  /** Starts at the end of each partition. */
  public ReadOptions startAtLatest() {
    request.setStartAt(StartAt.newBuilder().setLatest(true));
    return this;
  }

  /** Starts at the first record at or after this time. */
  public ReadOptions startAt(Instant time) {
    request.setStartAt(StartAt.newBuilder().setTimestampMs(time.toEpochMilli()));
    return this;
  }

  /** Reads only this partition. */
  public ReadOptions partition(int partition) {
    this.partition = (int) Checks.range("partition", partition, 0, Integer.MAX_VALUE);
    return this;
  }

  /** Starts at this offset, whatever other start is set. It requires a partition. */
  public ReadOptions offset(long offset) {
    this.offset = Checks.range("offset", offset, 0, Long.MAX_VALUE);
    return this;
  }

  /**
   * Ends where the partitions end when reading starts, and waits for the transactions that are open
   * before that. The read is complete or it fails: with {@code DEADLINE_EXCEEDED} after waiting 90
   * seconds for progress, and with {@code WRONG_STATE} if it or its client is closed first.
   */
  public ReadOptions untilEnd() {
    untilEnd = true;
    return this;
  }

  /** Like {@link #untilEnd}, but ends each partition before its first record from this time on. */
  public ReadOptions untilTime(Instant time) {
    untilMs = time.toEpochMilli();
    return untilEnd();
  }

  /**
   * Calls this once, when the program asks for the next record after all that {@link #untilEnd}
   * would read, and then continues. Until then, the same limit of 90 seconds applies.
   */
  public ReadOptions onCaughtUp(Runnable callback) {
    onCaughtUp = Objects.requireNonNull(callback, "callback");
    return this;
  }

  /** Sets the callback for records that no longer exist. By default they are logged. */
  public ReadOptions onGap(Consumer<ConsumedGap> callback) {
    notices = new Notices(Objects.requireNonNull(callback, "callback"), notices.onUnreadable());
    return this;
  }

  /** Sets the callback for a partition that stays unreadable. By default it is logged. */
  public ReadOptions onUnreadable(Consumer<ConsumeFailure> callback) {
    notices = new Notices(notices.onGap(), Objects.requireNonNull(callback, "callback"));
    return this;
  }
}
