package dev.tidemill;

import tidemill.v1.ConsumeRequest;
import tidemill.v1.ConsumeResponse;

/**
 * What the exactly-once helper shares with the consumer for older brokers: Consume streams,
 * callbacks and retried handlers.
 */
final class Reader {
  private final Stubs stubs;
  private final Signal signal;
  private final ConsumeRequest request;
  private final Calls calls;
  private final Reopening reopening;
  private Inbox latest;

  /** Processes a response, and returns whether its stream can continue. */
  interface Processor {
    boolean process(Inbox inbox, ConsumeResponse response);
  }

  /** Runs before each call and before each backoff. False means that the stream must be left. */
  interface Gate {
    Gate OPEN = new Gate() {};

    default boolean mayCall(Received record) {
      return true;
    }

    default boolean mayRetry() {
      return true;
    }
  }

  Reader(Stubs stubs, Signal signal, ConsumeRequest request, Calls calls, Reopening reopening) {
    this.stubs = stubs;
    this.signal = signal;
    this.request = request;
    this.calls = calls;
    this.reopening = reopening;
  }

  /** Reads one stream until the processor leaves it, a stop is requested, or it throws. */
  void read(Processor processor) {
    try (Inbox inbox = Inbox.open(stubs.channel(), request, signal)) {
      latest = inbox;
      for (var response = inbox.next(); response != null; response = inbox.next()) {
        calls.notices.report(response);
        if (!processor.process(inbox, response)) {
          inbox.throwIfBroken();
          return;
        }
        reopening.reset();
      }
    }
  }

  /** Returns the last stream's error if another member has taken its instance over, or null. */
  TidemillException replacement() {
    TidemillException error = latest == null ? null : latest.error();
    boolean fenced = error != null && error.code().equals("FENCED_MEMBER");
    return fenced && !request.getInstance().isEmpty() ? error : null;
  }

  /**
   * Calls the handler until it succeeds, or the record is skipped or a dead letter. Returns false
   * if the stream must be left first.
   */
  boolean handle(Inbox inbox, Received record, Gate gate) {
    Retry retry = null;
    while (!inbox.ended()) {
      if (retry == null || !retry.givenUp) {
        if (!gate.mayCall(record)) {
          return false;
        }
        Exception failure = calls.call(record);
        if (failure == null || signal.cancelled()) {
          return !signal.cancelled();
        }
        retry = retry == null ? new Retry(record.offset()) : retry;
        if (calls.skips(record, failure, retry)) {
          return true;
        }
      }
      long delayMs = retry.backoff.next();
      if (retry.givenUp) {
        TidemillException error = calls.deadLetters.write(record, retry);
        if (error == null) {
          return !signal.cancelled();
        }
        delayMs = Math.max(delayMs, error.retryAfter().toMillis());
      }
      if (!gate.mayRetry()) {
        return false;
      }
      signal.await(delayMs, () -> inbox.ended() || inbox.revoking());
      if (inbox.revoking()) {
        return false;
      }
    }
    return false;
  }
}
