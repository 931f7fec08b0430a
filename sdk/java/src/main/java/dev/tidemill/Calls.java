package dev.tidemill;

import java.util.ArrayList;
import java.util.List;
import java.util.OptionalLong;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;

/** Calls a consumer's handler and error callback, and decides what follows a failure. */
final class Calls {
  final Notices notices;

  /** The most records in a list, or 0 for a handler of single records. */
  final int batchSize;

  final long batchWaitMs;
  final boolean atMostOnce;
  final boolean cancelOnLoss;

  /** Null without a dead-letter topic. */
  final DeadLetters deadLetters;

  private final Signal signal;
  private final Tally tally;
  private final Handler<Received> single;
  private final Handler<List<Received>> lists;
  private final Transformation transformation;
  private final ConsumeOptions.AssignedCallback onAssigned;
  private final ConsumeOptions.ErrorCallback onError;
  // Null unless the program has set it.
  private final Integer maxAttempts;

  private Calls(
      Services services,
      Signal signal,
      ConsumeOptions options,
      Handler<Received> single,
      Handler<List<Received>> lists,
      Transformation transformation) {
    this.signal = signal;
    this.single = single;
    this.lists = lists;
    this.transformation = transformation;
    onAssigned = options.onAssigned;
    tally = services.tally();
    notices = options.notices.clearingInterrupts();
    onError = options.onError;
    batchSize = lists == null ? 0 : options.batchSizeOrDefault();
    batchWaitMs = options.batchWaitMsOrDefault();
    maxAttempts = options.maxAttempts;
    atMostOnce = options.atMostOnce;
    cancelOnLoss = options.cancelOnLoss;
    String topic = options.deadLetterTopic;
    deadLetters =
        topic == null ? null : new DeadLetters(services, options.request.getGroup(), topic);
  }

  static Calls ofRecords(
      Services services, Signal signal, ConsumeOptions options, Handler<Received> handler) {
    return new Calls(services, signal, options, handler, null, null);
  }

  static Calls ofLists(
      Services services, Signal signal, ConsumeOptions options, Handler<List<Received>> handler) {
    // A handler may change any list that it gets, for example to sort it.
    Handler<Received> single = record -> handler.handle(new ArrayList<>(List.of(record)));
    return new Calls(services, signal, options, single, handler, null);
  }

  static Calls ofOutputs(
      Services services, Signal signal, ConsumeOptions options, Transformation transformation) {
    return new Calls(services, signal, options, null, null, transformation);
  }

  boolean transforms() {
    return transformation != null;
  }

  boolean choosesStart() {
    return onAssigned != null;
  }

  /**
   * Asks the program where a partition starts, instead of at this offset.
   *
   * @throws CompletionException if the consumer must stop
   */
  long start(TopicPartition source, long offset) {
    try {
      OptionalLong chosen = onAssigned.start(source.topic(), source.partition(), offset);
      return Checks.range("start of " + source, chosen.orElse(offset), 0, Long.MAX_VALUE);
    } catch (Exception thrown) {
      throw new CompletionException(thrown);
    } finally {
      Thread.interrupted();
    }
  }

  /**
   * Returns what the handler has thrown, or null. If the signal is cancelled afterwards, the
   * handler may not have done its work either way.
   *
   * @throws VirtualMachineError if the handler does
   */
  Throwable call(Assignment assignment, Received record) {
    if (transformation == null) {
      return call(single, record, 1);
    }
    TidemillException refusal = assignment.takeRefusal(record.position());
    if (refusal != null) {
      tally.handlerFailures.increment();
      return refusal;
    }
    return call(input -> assignment.outputs.stage(input, transformation.apply(input)), record, 1);
  }

  /** The same for consecutive records, which are several only for a batch handler. */
  Throwable call(Assignment assignment, List<Received> records) {
    return records.size() == 1
        ? call(assignment, records.get(0))
        : call(lists, new ArrayList<>(records), records.size());
  }

  /** Logs the failure of a list whose records are then passed one by one. */
  static void logFailedList(List<Received> records, Throwable failure) {
    Log.handlerFailed(
        "the handler failed for %d records from %s, so it gets them one at a time"
            .formatted(records.size(), records.get(0)),
        failure);
  }

  /**
   * Counts an attempt, and returns whether the error callback skips the record. Otherwise the retry
   * tells whether it is given up.
   *
   * @throws CompletionException if the consumer must stop
   */
  boolean skips(Received record, Throwable failure, Retry retry) {
    retry.attempts += retry.attempts < Integer.MAX_VALUE ? 1 : 0;
    retry.failures++;
    retry.error = Texts.error(failure);
    retry.rejected = failure instanceof Job.Reject;
    ConsumeOptions.Decision decision;
    Exception error =
        failure instanceof Exception plain ? plain : new ExecutionException(retry.error, failure);
    try {
      decision = onError.decide(record, error, retry.attempts);
    } catch (Exception thrown) {
      // It is wrapped, so that it is never taken for a retryable error of the stream.
      throw new CompletionException(thrown);
    } finally {
      Thread.interrupted();
    }
    if (decision == ConsumeOptions.Decision.SKIP) {
      return true;
    } else if (decision != ConsumeOptions.Decision.RETRY) {
      throw new CompletionException(failure);
    }
    boolean usedUp = maxAttempts != null && retry.attempts >= maxAttempts;
    retry.givenUp = deadLetters != null && (retry.rejected || usedUp);
    return false;
  }

  private <T> Throwable call(Handler<T> handler, T item, int records) {
    try {
      HandlerWrites.call(handler, item);
      if (!signal.cancelled()) {
        tally.handled.add(records);
      }
      return null;
    } catch (Throwable failure) {
      tally.handlerFailures.increment();
      if (failure instanceof VirtualMachineError fatal) {
        throw fatal;
      }
      return failure;
    } finally {
      // A pending interrupt would cancel the next request, or reach the next call.
      Thread.interrupted();
    }
  }
}
