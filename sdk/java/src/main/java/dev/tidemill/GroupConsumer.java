package dev.tidemill;

import java.util.Objects;
import java.util.Set;
import java.util.function.BooleanSupplier;
import tidemill.v1.ConsumeStreamStart;

/**
 * A member of a group. Its thread runs one stream after the other, while the handlers run on the
 * dispatcher's threads.
 */
final class GroupConsumer implements Runnable {
  private static final long LAST_COMMIT_MS = 15_000;
  // A member's session is short, so for this long after a break, the backoff is short too.
  private static final long RESUMING_MS = 10_000;
  private static final long RESUMING_BACKOFF_MS = 500;
  private static final Set<String> MEMBERSHIP_LOST = Set.of("FENCED_MEMBER", "UNKNOWN_MEMBER");

  private final Services services;
  private final Signal signal;
  private final Calls calls;
  private final ConsumeStreamStart streamStart;
  private final Reopening reopening;
  private final StreamState stream = new StreamState();
  private final Updates updates;
  private final Dispatcher dispatcher;
  private final Membership membership;
  private Deadline resumingUntil = Deadline.in(0);
  private Deadline stopLimit;
  // The error of the last accepted stream that has ended during the stop, or null.
  private TidemillException failedStop;

  GroupConsumer(
      Services services, Signal signal, ConsumeOptions options, String defaultName, Calls calls) {
    this.services = services;
    this.signal = signal;
    this.calls = calls;
    streamStart = options.toStart(defaultName).setTransform(calls.transforms()).build();
    reopening = new Reopening(options.waitForCreation, services.tally());
    updates = new Updates(signal, stream);
    dispatcher = new Dispatcher(signal, options, services.pauses(), calls, updates, stream);
    membership = new Membership(signal, stream, dispatcher, updates, services.tally(), calls);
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
      membership.loseAll();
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
    Threads.runLocked(
        signal,
        () -> {
          dispatcher.pausesChanged();
          signal.wake();
        });
  }

  private void runStreams() {
    TidemillException error = signal.stopped() ? null : runStream();
    while (error != null && reopening.allowedAfter(error) && awaitNextStream(error)) {
      error = runStream();
    }
    if (error == null || signal.cancelled()) {
      return;
    } else if (!reopening.allowedAfter(error)
        && !(signal.stopped() && MEMBERSHIP_LOST.contains(error.code()))) {
      throw error;
    } else if (!Threads.locked(signal, membership::unfinished)) {
      return;
    }
    TidemillException cause = Objects.requireNonNullElse(failedStop, error);
    if (!cause.renewal()) {
      throw cause;
    }
    Log.warn("cannot commit, so some records will be delivered again: " + error.getMessage());
  }

  /** Waits for the backoff. Returns false if the consumer has stopped and needs no stream. */
  private boolean awaitNextStream(TidemillException error) {
    long delayMs = 0;
    // The topic of a transformation's output can be missing on a confirmed stream.
    if (membership.confirmed() && !reopening.awaitsCreation(error)) {
      resumingUntil = Deadline.in(RESUMING_MS);
      reopening.reset();
    } else {
      delayMs = reopening.delayMs(error);
    }
    signal.await(
        resumingUntil.passed() ? delayMs : Math.min(delayMs, RESUMING_BACKOFF_MS), this::finished);
    synchronized (signal) {
      if (finished()) {
        return false;
      }
    }
    reopening.countReconnect(error);
    return true;
  }

  /** Returns the error that has ended the stream, or null if a stop has ended it cleanly. */
  private TidemillException runStream() {
    var start = streamStart.toBuilder();
    synchronized (signal) {
      start.setResumption(membership.nextStream());
    }
    var feed = Feed.open(services.stubs(), signal, start);
    synchronized (signal) {
      try {
        serve(feed, () -> stream.online ? mayLeave() || gaveUp() : finished() && !feed.ready());
        TidemillException error = feed.ended() ? endOf(feed) : leave(feed);
        if (stream.online && signal.stopped()) {
          failedStop = error;
        }
        return error;
      } finally {
        feed.cancel();
        membership.streamEnded();
      }
    }
  }

  private TidemillException endOf(Feed feed) {
    if (!stream.online && signal.stopped() && !membership.unfinished()) {
      return null;
    }
    return Objects.requireNonNullElseGet(feed.error(), TidemillException::streamEnded);
  }

  /** Applies responses and sends updates, until the condition holds or the stream has ended. */
  private void serve(Feed feed, BooleanSupplier done) {
    while (!done.getAsBoolean() && !feed.ended()) {
      for (var response = feed.poll(); response != null; response = feed.poll()) {
        membership.apply(response);
        if ((calls.transforms() ? response.getCommittedCount() : response.getDeliveriesCount())
            > 0) {
          reopening.reset();
        }
      }
      dispatcher.fireTimers();
      Deadline report = updates.due();
      if (report != null && report.passed()) {
        updates.flush(feed::send);
      }
      if (stream.congested != feed.congested()) {
        stream.congested = !stream.congested;
        dispatcher.startRunners();
      }
      Deadline due = nextDue();
      signal.await(
          due == null ? Signal.FOREVER_MS : due.remainingMillis() + 1,
          () ->
              done.getAsBoolean()
                  || feed.ready()
                  || stream.congested != feed.congested()
                  || !Objects.equals(due, nextDue()));
    }
  }

  private Deadline nextDue() {
    return Deadline.earlier(Deadline.earlier(updates.due(), dispatcher.nextTimer()), stopLimit());
  }

  /** Returns when a stop gives up. It is null before the stop, and while a handler runs. */
  private Deadline stopLimit() {
    if (!signal.stopped() || dispatcher.working()) {
      stopLimit = null;
    } else if (stopLimit == null) {
      stopLimit = Deadline.in(LAST_COMMIT_MS);
    }
    return stopLimit;
  }

  private boolean gaveUp() {
    Deadline limit = stopLimit();
    return signal.cancelled() || limit != null && limit.passed();
  }

  /** Returns whether a consumer without an accepted stream needs none any more. */
  private boolean finished() {
    return gaveUp() || signal.stopped() && !membership.unfinished();
  }

  /** After a crash it waits for the commit, because cancelling the stream could discard that. */
  private boolean mayLeave() {
    return signal.stopped()
        && dispatcher.idle()
        && !(dispatcher.crashed && membership.unfinished());
  }

  /** Reports the last progress, and waits until the broker has committed it. */
  private TidemillException leave(Feed feed) {
    // The broker counts a crash only if the stream is cancelled.
    if (stream.online && !dispatcher.crashed && !gaveUp()) {
      updates.flush(feed::send);
      feed.closeSendingSide();
      serve(feed, this::gaveUp);
    }
    if (feed.ended()) {
      return feed.error();
    }
    String text = "the broker did not confirm the last commit within 15 seconds";
    return gaveUp() ? TidemillException.local("DEADLINE_EXCEEDED", true, text) : null;
  }
}
