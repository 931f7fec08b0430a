package dev.tidemill;

import java.util.concurrent.CompletionException;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import tidemill.v1.ConsumeFailure;
import tidemill.v1.ConsumeRequest;
import tidemill.v1.ConsumeResponse;
import tidemill.v1.ConsumedGap;

/** What the consumer and the exactly-once helper share: streams, callbacks and retried handlers. */
final class Reader {
  private final Stubs stubs;
  private final Signal signal;
  private final ConsumeRequest request;
  private final ConsumeOptions.ErrorCallback onError;
  private final Consumer<ConsumedGap> onGap;
  private final Consumer<ConsumeFailure> onUnreadable;
  final Reopening reopening;

  /** Processes a response, and returns whether its stream can continue. */
  interface Processor {
    boolean process(Inbox inbox, ConsumeResponse response);
  }

  Reader(Stubs stubs, Signal signal, ConsumeOptions options) {
    this.stubs = stubs;
    this.signal = signal;
    request = options.request.build();
    Checks.notEmpty("group", request.getGroup());
    reopening = new Reopening(options.waitForCreation);
    onError = options.onError;
    onGap = options.onGap;
    onUnreadable = options.onUnreadable;
  }

  /** Reads one stream until the processor leaves it, a stop is requested, or it throws. */
  void read(Processor processor) {
    try (Inbox inbox = Inbox.open(stubs.channel(), request, signal)) {
      for (var response = inbox.next(); response != null; response = inbox.next()) {
        report(response);
        if (!processor.process(inbox, response)) {
          inbox.throwIfBroken();
          return;
        }
        reopening.reset();
      }
    }
  }

  /** Waits before the next stream. The error that ended the last one may be null. */
  void pause(TidemillException error) {
    if (!signal.stopped()) {
      signal.await(reopening.delayMs(error), signal::stopped);
    }
  }

  /**
   * Calls the handler until it succeeds or the record is skipped. Returns false if the stream must
   * be left first.
   */
  boolean handle(
      Inbox inbox, Received record, Handler<Received> handler, BooleanSupplier mayRetry) {
    Backoff backoff = null;
    for (int attempt = 1; !inbox.ended(); attempt++) {
      try {
        handler.handle(record);
        // A handler that returns after it was cancelled may not have done its work.
        return !signal.cancelled();
      } catch (Exception failure) {
        if (signal.cancelled()) {
          return false;
        }
        var decision = decide(record, failure, attempt);
        if (decision == ConsumeOptions.Decision.SKIP) {
          return true;
        } else if (decision != ConsumeOptions.Decision.RETRY) {
          throw new CompletionException(failure);
        }
      } finally {
        // A pending interrupt would cancel the commit.
        Thread.interrupted();
      }
      if (!mayRetry.getAsBoolean()) {
        return false;
      }
      backoff = backoff == null ? new Backoff() : backoff;
      signal.await(backoff.next(), () -> inbox.ended() || inbox.revoking());
      if (inbox.revoking()) {
        return false;
      }
    }
    return false;
  }

  // A callback's exception is wrapped, so that it is never taken for a retryable error of the
  // stream.
  private ConsumeOptions.Decision decide(Received record, Exception failure, int attempt) {
    try {
      return onError.decide(record, failure, attempt);
    } catch (RuntimeException thrown) {
      throw new CompletionException(thrown);
    }
  }

  private void report(ConsumeResponse response) {
    for (String topic : response.getRecreatedTopicsList()) {
      Log.warn("topic " + topic + " was deleted and created again, so its offsets start over");
    }
    try {
      response.getGapsList().forEach(onGap);
      response.getFailuresList().forEach(onUnreadable);
    } catch (RuntimeException thrown) {
      throw new CompletionException(thrown);
    }
  }
}
