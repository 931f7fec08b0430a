package dev.tidemill;

import java.util.Objects;
import java.util.function.BooleanSupplier;
import tidemill.v1.ConsumeRequest;
import tidemill.v1.ConsumeStreamRequest;
import tidemill.v1.ConsumeStreamResponse;
import tidemill.v1.ConsumeStreamStart;

/**
 * A member of a group. Its thread runs one stream after the other, while the handlers run on the
 * dispatcher's threads.
 */
final class GroupConsumer implements Runnable {
  private static final long LAST_COMMIT_MS = 15_000;

  private final Services services;
  private final Signal signal;
  private final Calls calls;
  private final ConsumeRequest request;
  private final Reopening reopening;
  private final Updates updates;
  private final Dispatcher dispatcher;
  private final TokenConsumer fallback;

  GroupConsumer(Services services, Signal signal, ConsumeOptions options, Calls calls) {
    this.services = services;
    this.signal = signal;
    this.calls = calls;
    request = options.toRequest();
    reopening = new Reopening(options.waitForCreation, services.tally());
    updates = new Updates(signal);
    dispatcher = new Dispatcher(signal, options, services.pauses(), calls, updates);
    fallback = new TokenConsumer(services, signal, options, calls, reopening);
  }

  @Override
  public void run() {
    try {
      checkDeadLetterTopic();
      services.pauses().watch(this::pausesChanged, this::runStreams);
    } catch (RuntimeException | Error failure) {
      synchronized (signal) {
        dispatcher.fail(failure);
      }
    }
    synchronized (signal) {
      dispatcher.close();
    }
  }

  private void checkDeadLetterTopic() {
    while (calls.deadLetters != null && !signal.stopped()) {
      try {
        calls.deadLetters.check();
        reopening.reset();
        return;
      } catch (TidemillException error) {
        if (!reopening.allowedAfter(error)) {
          throw error.withContext("cannot use the deadLetterTopic " + calls.deadLetters.topic);
        }
        signal.await(reopening.delayMs(error), signal::stopped);
      }
    }
  }

  private void pausesChanged() {
    synchronized (signal) {
      dispatcher.pausesChanged();
      signal.wake();
    }
  }

  private void runStreams() {
    while (!signal.stopped()) {
      TidemillException error = runStream();
      if (error != null && error.unimplemented()) {
        error = runFallback();
      }
      if (error != null && !reopening.allowedAfter(error)) {
        throw error;
      }
      reopening.pause(signal, error);
    }
  }

  /** Returns the error that has ended the stream, or null after a stop. */
  private TidemillException runStream() {
    var start = ConsumeStreamStart.newBuilder().setConsume(request);
    var feed = Feed.stream(services.stubs(), signal, start);
    synchronized (signal) {
      try {
        serve(feed, signal::stopped);
        if (!signal.stopped()) {
          return Objects.requireNonNullElseGet(feed.error(), TidemillException::streamEnded);
        }
        serve(feed, () -> dispatcher.idle() || signal.cancelled());
        // A stream that the broker has not accepted yet has nothing to commit.
        if (feed.accepted() && !signal.cancelled()) {
          leave(feed);
        }
        return null;
      } finally {
        feed.cancel();
        dispatcher.streamEnded();
      }
    }
  }

  /** Applies responses and sends updates, until the condition holds or the stream has ended. */
  private void serve(Feed<ConsumeStreamRequest, ConsumeStreamResponse> feed, BooleanSupplier done) {
    while (!done.getAsBoolean() && !feed.ended()) {
      for (var response = feed.poll(); response != null; response = feed.poll()) {
        dispatcher.apply(response);
        if (response.getDeliveriesCount() > 0) {
          reopening.reset();
        }
      }
      dispatcher.fireTimers();
      Deadline report = updates.due();
      if (report != null && report.passed()) {
        updates.flush(feed::send);
      }
      Deadline due = nextDue();
      signal.await(
          due == null ? Signal.FOREVER_MS : due.remainingMillis() + 1,
          () -> done.getAsBoolean() || feed.ready() || !Objects.equals(due, nextDue()));
    }
  }

  private Deadline nextDue() {
    return Deadline.earlier(updates.due(), dispatcher.nextTimer());
  }

  /** Reports the last progress, and waits until the broker has committed it. */
  private void leave(Feed<ConsumeStreamRequest, ConsumeStreamResponse> feed) {
    boolean open = !feed.ended();
    updates.flush(feed::send);
    feed.closeSendingSide();
    Deadline limit = Deadline.in(LAST_COMMIT_MS);
    while (!feed.ended() && !limit.passed() && !signal.cancelled()) {
      if (feed.poll() == null) {
        signal.await(limit.remainingMillis() + 1, () -> feed.ready() || signal.cancelled());
      }
    }
    TidemillException error = feed.error();
    if (signal.cancelled() || error != null && error.renewal()) {
      // A renewal ends the stream only after everything is committed.
      return;
    } else if (!feed.ended()) {
      String text = "the broker did not confirm the last commit within 15 seconds";
      TokenConsumer.commitFailed(TidemillException.local("DEADLINE_EXCEEDED", true, text));
    } else if (error != null || !open) {
      TokenConsumer.commitFailed(
          Objects.requireNonNullElseGet(error, TidemillException::streamEnded));
    }
  }

  /** Runs one stream on an older broker. Returns the error that has ended it, or null. */
  private TidemillException runFallback() {
    synchronized (signal) {
      dispatcher.awaitIdle();
    }
    try {
      if (!signal.stopped()) {
        fallback.runStream();
      }
      return null;
    } catch (TidemillException error) {
      return error;
    }
  }
}
