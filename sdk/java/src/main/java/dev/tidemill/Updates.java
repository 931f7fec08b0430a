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
  /**
   * The limit of a request, unless one record's outputs exceed it. Requests stay below 256 KiB,
   * because nginx cuts a stream after 1 MiB of them, and each stream must make progress.
   */
  static final int REQUEST_BYTES = 248 << 10;

  // Half of the 100 ms within which progress must be reported.
  private static final long INTERVAL_MS = 50;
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
    assignment.takeUpdates(action, actions);
    hurry(false);
  }

  /** Reports the start that the program has chosen. */
  void seek(Assignment assignment) {
    actions.add(assignment.takeSeek());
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
        assignment.takeUpdates(PartitionAction.PARTITION_ACTION_UNSPECIFIED, updates);
      }
    }
    send(updates, stream);
    watched.removeIf(assignment -> !assignment.busy);
    actions.clear();
    urgent = false;
    commitNow = false;
    next = Deadline.in(INTERVAL_MS);
  }

  /** Sends the updates in order. One that exceeds the limit gets a request of its own. */
  private void send(List<PartitionUpdate> updates, Consumer<ConsumeStreamRequest> stream) {
    var request = ConsumeStreamRequest.newBuilder().setCommitNow(commitNow);
    long bytes = 0;
    for (PartitionUpdate update : updates) {
      boolean fits =
          request.getUpdatesCount() < MAX_PER_REQUEST
              && bytes + update.getSerializedSize() <= REQUEST_BYTES;
      if (!fits && request.getUpdatesCount() > 0) {
        stream.accept(request.build());
        request.clearUpdates();
        bytes = 0;
      }
      request.addUpdates(update);
      bytes += update.getSerializedSize();
    }
    if (request.getUpdatesCount() > 0) {
      stream.accept(request.build());
    }
  }

  /** Forgets everything, because the stream has ended. */
  void clear() {
    actions.clear();
    watched.clear();
  }
}
