package dev.tidemill;

import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.function.Consumer;
import tidemill.v1.ConsumeStreamRequest;
import tidemill.v1.PartitionAction;
import tidemill.v1.PartitionUpdate;

/** What a consumer has yet to report on its stream. The consumer's monitor guards it. */
final class Updates {
  // Half of the 100 ms within which progress must be reported.
  private static final long INTERVAL_MS = 50;
  // Each update can have an error of 1 KiB, so this keeps a request near 1 MiB.
  private static final int MAX_PER_REQUEST = 1000;

  private final Signal signal;
  private final StreamState state;
  private final List<PartitionUpdate> actions = new ArrayList<>();
  // The assignments that are busy, or have been since the last report.
  private final Set<Assignment> watched = new LinkedHashSet<>();
  private Deadline next = Deadline.in(0);
  private boolean urgent;
  private boolean commitNow;

  Updates(Signal signal, StreamState state) {
    this.signal = signal;
    this.state = state;
  }

  /** Reports the assignment's progress and failures at intervals, for as long as it is busy. */
  void watch(Assignment assignment) {
    if (due() == null) {
      next = Deadline.in(INTERVAL_MS);
      signal.wake();
    }
    watched.add(assignment);
  }

  /** Reports without waiting for the interval. */
  void hurry(boolean commit) {
    urgent = true;
    next = Deadline.in(0);
    commitNow |= commit;
    signal.wake();
  }

  /** Reports an action, together with the progress before it. */
  void act(Assignment assignment, PartitionAction action) {
    actions.add(assignment.takeUpdate().setAction(action).build());
    hurry(false);
  }

  /** Returns when the next report is due, or null if there is nothing to report. */
  Deadline due() {
    return state.online && (urgent || !watched.isEmpty()) ? next : null;
  }

  void flush(Consumer<ConsumeStreamRequest> stream) {
    var updates = new ArrayList<>(actions);
    for (Assignment assignment : watched) {
      if (!assignment.ended && assignment.unreported()) {
        updates.add(assignment.takeUpdate().build());
      }
    }
    for (List<PartitionUpdate> part : Lists.chunks(updates, MAX_PER_REQUEST)) {
      var request = ConsumeStreamRequest.newBuilder().addAllUpdates(part);
      stream.accept(request.setCommitNow(commitNow).build());
    }
    watched.removeIf(assignment -> !assignment.busy);
    actions.clear();
    urgent = false;
    commitNow = false;
    next = Deadline.in(INTERVAL_MS);
  }

  /** Forgets everything, because the stream has ended. */
  void clear() {
    actions.clear();
    watched.clear();
  }
}
