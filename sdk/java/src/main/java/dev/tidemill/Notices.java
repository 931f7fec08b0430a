package dev.tidemill;

import java.util.concurrent.CompletionException;
import java.util.function.Consumer;
import tidemill.v1.ConsumeFailure;
import tidemill.v1.ConsumedGap;

/**
 * The callbacks for gaps and unreadable partitions. What they throw is wrapped, so that it is never
 * taken for a retryable error of the stream.
 */
record Notices(Consumer<ConsumedGap> onGap, Consumer<ConsumeFailure> onUnreadable) {
  static final Notices LOGGED = new Notices(Notices::logGap, Notices::logUnreadable);

  static void recreated(String topic) {
    Log.warn("topic " + topic + " was deleted and created again, so its offsets start over");
  }

  /**
   * Returns callbacks for the library's threads, where a pending interrupt would fail a handler.
   */
  Notices clearingInterrupts() {
    Consumer<Object> clear = _ -> Thread.interrupted();
    return new Notices(onGap.andThen(clear), onUnreadable.andThen(clear));
  }

  void gap(ConsumedGap gap) {
    call(onGap, gap);
  }

  void unreadable(ConsumeFailure failure) {
    call(onUnreadable, failure);
  }

  static <T> void call(Consumer<T> callback, T notice) {
    try {
      callback.accept(notice);
    } catch (Exception thrown) {
      throw new CompletionException(thrown);
    }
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
}
