package dev.tidemill;

import java.time.Duration;
import tidemill.v1.QueueMessage;

/** A queue's message that a worker has leased. */
public final class Job extends Delivery {
  private final QueueMessage message;
  private volatile boolean cancelled;

  /** Wraps a message of the generated API, for example to test a handler. */
  public Job(QueueMessage message) {
    super(message.hasKey() ? message.getKey() : null, message.getBody(), message.getHeadersList());
    this.message = message;
  }

  /** Returns the message's id, which is the same for every delivery. */
  public String id() {
    return message.getId();
  }

  /** Returns the number of deliveries, including this one. */
  public int deliveries() {
    return message.getDeliveries();
  }

  /**
   * Returns whether the lease is lost, so that another worker may have the message, or closing the
   * client has reached its time limit. The handler's thread is interrupted when that happens.
   */
  public boolean cancelled() {
    return cancelled;
  }

  /** Returns the message as the generated API has it, with all its fields. */
  public QueueMessage proto() {
    return message;
  }

  void cancel() {
    cancelled = true;
  }

  @Override
  public String toString() {
    return "message " + id();
  }

  /**
   * A handler throws this to make its message or record a dead letter at once. In a consumer
   * without a dead-letter topic, it is an ordinary failure.
   */
  public static final class Reject extends RuntimeException {
    private static final long serialVersionUID = 1;

    /** Takes the reason, which is kept with the dead letter. */
    public Reject(String reason) {
      super(reason);
    }
  }

  /** A handler throws this to have its message delivered again after a delay of its choice. */
  public static final class RetryAfter extends RuntimeException {
    private static final long serialVersionUID = 1;
    final long delayMs;

    /** Takes the delay, of up to 366 days, and the reason. */
    public RetryAfter(Duration delay, String reason) {
      super(reason);
      delayMs = Checks.range("delay in ms", delay.toMillis(), 0, Duration.ofDays(366).toMillis());
    }
  }
}
