package dev.tidemill;

import java.util.ArrayDeque;
import java.util.Comparator;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutorService;
import tidemill.v1.ConsumeFailure;
import tidemill.v1.PartitionAction;
import tidemill.v1.PartitionAssignment;

/**
 * Gives a consumer's partitions their turns on the handlers' threads. It outlives the streams,
 * because a handler can. The signal's monitor guards it, and callers must hold that.
 */
final class Dispatcher {
  /** The assignments that have not ended, by id. */
  final Map<Long, Assignment> assignments = new HashMap<>();

  /** Whether a handler or callback has ended the consumer with an Error. */
  boolean crashed;

  private final Signal signal;
  private final String group;
  private final int concurrency;
  private final Pauses pauses;
  private final Calls calls;
  private final Updates updates;
  private final StreamState stream;
  private final Turns turns;
  // A single handler always runs on the same thread, so it can keep state there.
  private final ExecutorService onlyThread;
  private final Map<TopicPartition, Assignment> bySource = new HashMap<>();
  // The partitions with a turn or dead letter in progress, perhaps of an assignment that has ended.
  private final Set<TopicPartition> occupied = new HashSet<>();
  private final ArrayDeque<Assignment> ready = new ArrayDeque<>();
  private final TreeSet<Assignment> timers =
      new TreeSet<>(
          Comparator.comparing((Assignment waiting) -> waiting.timer)
              .thenComparingLong(waiting -> waiting.id));
  // The broker repeats these reports, so only the latest of each partition waits for the callback.
  private final Map<TopicPartition, ConsumeFailure> unreadable = new LinkedHashMap<>();
  private final Set<Thread> threads = new HashSet<>();
  private int runners;
  private Throwable fatal;

  /** What a runner does without the monitor, and what follows with it. */
  private record Task(Runnable work, Runnable conclusion) {}

  Dispatcher(
      Signal signal,
      ConsumeOptions options,
      Pauses pauses,
      Calls calls,
      Updates updates,
      StreamState stream) {
    this.signal = signal;
    this.pauses = pauses;
    this.calls = calls;
    this.updates = updates;
    this.stream = stream;
    group = options.request.getGroup();
    concurrency = options.concurrencyOrDefault();
    turns = new Turns(signal, calls, updates, stream);
    onlyThread = concurrency == 1 ? Threads.singleForHandlers() : null;
  }

  void unreadable(ConsumeFailure failure) {
    unreadable.put(new TopicPartition(failure.getTopic(), failure.getPartition()), failure);
    startRunner();
  }

  /** Starts the turns that have waited for a confirmation, or for the transport. */
  void startRunners() {
    for (int waiting = ready.size(); waiting > 0; waiting--) {
      startRunner();
    }
  }

  void pausesChanged() {
    for (Assignment assignment : List.copyOf(assignments.values())) {
      boolean paused = paused(assignment.source);
      if (paused != assignment.paused) {
        assignment.paused = paused;
        schedule(assignment);
      }
    }
  }

  /** Returns when the next backoff or wait for a list ends, or null. */
  Deadline nextTimer() {
    return timers.isEmpty() ? null : timers.first().timer;
  }

  void fireTimers() {
    while (!timers.isEmpty() && nextTimer().passed()) {
      Assignment assignment = timers.first();
      setTimer(assignment, null);
      schedule(assignment);
    }
  }

  /** Returns whether no handler, callback or dead letter is in progress. */
  boolean idle() {
    return runners == 0 && occupied.isEmpty();
  }

  /** Returns whether anything is in progress other than turns that wait for their commit. */
  boolean working() {
    return Math.max(runners, occupied.size()) > turns.awaitingCommit;
  }

  /**
   * Waits for the handlers, and throws the failure that has stopped the consumer, if any. If the
   * signal is cancelled meanwhile, it interrupts them.
   */
  void close() {
    signal.await(Signal.FOREVER_MS, () -> idle() || signal.cancelled());
    threads.forEach(Thread::interrupt);
    signal.await(Signal.FOREVER_MS, this::idle);
    if (onlyThread != null) {
      onlyThread.shutdown();
    }
    if (fatal instanceof Error error) {
      throw error;
    } else if (fatal instanceof RuntimeException exception) {
      throw exception;
    } else if (fatal != null) {
      throw new CompletionException(fatal);
    }
  }

  /** Stops the consumer, which then ends with the first such failure. */
  void fail(Throwable failure) {
    if (fatal == null) {
      fatal = failure;
    } else if (fatal != failure) {
      fatal.addSuppressed(failure);
    }
    signal.stop();
  }

  private boolean paused(TopicPartition source) {
    return pauses.paused(group, source.topic(), source.partition());
  }

  void assign(PartitionAssignment assigned) {
    if (assigned.getRecreated()) {
      Notices.recreated(assigned.getTopic());
    }
    var assignment = new Assignment(assigned);
    assignment.paused = paused(assignment.source);
    assignment.starting = calls.choosesStart();
    assignments.put(assignment.id, assignment);
    bySource.put(assignment.source, assignment);
    schedule(assignment);
  }

  /** Forgets an assignment that is lost or released. */
  void end(Assignment assignment) {
    assignment.ended = true;
    assignments.remove(assignment.id);
    bySource.remove(assignment.source, assignment);
    setTimer(assignment, null);
    assignment.call.cancel();
    if (!assignment.busy) {
      assignment.backlog.clear();
    }
  }

  /** Takes the next step for an assignment whose state has changed. */
  void schedule(Assignment assignment) {
    if (assignment.busy || assignment.ended || !stream.online) {
      return;
    } else if (assignment.seek >= 0) {
      updates.seek(assignment);
    }
    if (assignment.revoked) {
      // The assignment ends when the broker reports that the release need not be repeated.
      hold(assignment, PartitionAction.PARTITION_ACTION_RELEASE);
      return;
    } else if (assignment.paused) {
      hold(assignment, PartitionAction.PARTITION_ACTION_PAUSE);
      return;
    } else if (assignment.backOff) {
      hold(assignment, PartitionAction.PARTITION_ACTION_BACK_OFF);
    }
    if (signal.stopped()) {
      return;
    } else if (assignment.retryAt != null && !assignment.retryAt.passed()) {
      setTimer(assignment, assignment.retryAt);
      return;
    } else if (assignment.held != null) {
      assignment.held = null;
      updates.act(assignment, PartitionAction.PARTITION_ACTION_RESUME);
    }
    assignment.retryAt = null;
    enqueue(assignment);
  }

  /** Drops the assignment's records, and has the broker keep them. */
  private void hold(Assignment assignment, PartitionAction action) {
    assignment.backOff = false;
    if (assignment.held != action) {
      assignment.held = action;
      assignment.rewinds++;
      assignment.dropRecords();
      updates.act(assignment, action);
    }
  }

  private void enqueue(Assignment assignment) {
    Backlog backlog = assignment.backlog;
    if (assignment.queued || occupied.contains(assignment.source)) {
      return;
    } else if (assignment.deadLetterDue) {
      assignment.deadLetterDue = false;
      begin(assignment);
      Threads.run(() -> writeDeadLetter(assignment));
    } else if (!backlog.undecoded() && assignment.listDue != null && !assignment.listDue.passed()) {
      setTimer(assignment, assignment.listDue);
    } else if (backlog.undecoded() || backlog.size() > 0 || assignment.starting) {
      assignment.queued = true;
      ready.add(assignment);
      startRunner();
    }
  }

  private void setTimer(Assignment assignment, Deadline due) {
    if (assignment.timer != null) {
      timers.remove(assignment);
    }
    assignment.timer = due;
    if (due != null) {
      timers.add(assignment);
      signal.wake();
    }
  }

  private void startRunner() {
    if (runners < concurrency && !signal.stopped()) {
      if (onlyThread == null) {
        Threads.runHandlers(this::runTurns);
      } else {
        onlyThread.execute(this::runTurns);
      }
      runners++;
    }
  }

  private void begin(Assignment assignment) {
    assignment.busy = true;
    occupied.add(assignment.source);
    updates.watch(assignment);
  }

  private void finish(Assignment assignment) {
    assignment.busy = false;
    occupied.remove(assignment.source);
    assignment.changeBacklog();
    if (assignment.ended) {
      assignment.backlog.clear();
    }
    // If it has ended, a later assignment of the partition may have waited for it.
    Assignment current = bySource.get(assignment.source);
    if (current != null) {
      schedule(current);
    }
  }

  private void runTurns() {
    Thread runner = Thread.currentThread();
    Task task = Threads.locked(signal, () -> nextTask(runner));
    while (task != null) {
      Task current = task;
      guarded(current.work());
      task =
          Threads.locked(
              signal,
              () -> {
                current.conclusion().run();
                return nextTask(runner);
              });
    }
  }

  /** Returns a runner's next task, or null if the runner has ended. */
  private Task nextTask(Thread runner) {
    threads.add(runner);
    if (!unreadable.isEmpty() && !signal.stopped()) {
      List<ConsumeFailure> failures = List.copyOf(unreadable.values());
      unreadable.clear();
      return new Task(() -> failures.forEach(calls.notices::unreadable), () -> {});
    }
    while (!ready.isEmpty() && !signal.stopped() && stream.sure() && !stream.congested) {
      Assignment assignment = ready.remove();
      assignment.queued = false;
      if (assignment.active()) {
        begin(assignment);
        long before = assignment.processed;
        return new Task(() -> turns.run(assignment), () -> finishTurn(assignment, before));
      }
    }
    threads.remove(runner);
    runners--;
    signal.wake();
    return null;
  }

  private void finishTurn(Assignment assignment, long before) {
    long deliveredTo = assignment.backlog.deliveredTo();
    // The end of a delivery frees its room in the window, so the broker should learn of it now.
    boolean delivered = before <= deliveredTo && deliveredTo <= assignment.processed;
    if (delivered && assignment.unreported() || assignment.outputs.full()) {
      updates.hurry(false);
    }
    finish(assignment);
  }

  private void writeDeadLetter(Assignment assignment) {
    guarded(() -> turns.writeDeadLetter(assignment));
    synchronized (signal) {
      finish(assignment);
      signal.wake();
    }
  }

  private void guarded(Runnable task) {
    try {
      task.run();
    } catch (Throwable failure) {
      Threads.runLocked(
          signal,
          () -> {
            crashed |= failure instanceof Error;
            fail(failure);
          });
    }
  }
}
