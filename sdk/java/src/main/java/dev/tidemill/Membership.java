package dev.tidemill;

import static dev.tidemill.TidemillException.requireSupport;

import com.google.protobuf.ByteString;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import tidemill.v1.ConsumeStreamResponse;
import tidemill.v1.LossReason;
import tidemill.v1.Resumption;

/**
 * Applies the broker's responses to a consumer's assignments, and carries those from one stream to
 * the next. The signal's monitor guards it, and callers must hold that.
 */
final class Membership {
  // The member's session lasts a second longer.
  private static final long CONFIRMATION_MS = 5000;
  private static final int MAX_RESUMED = 10_000;

  private final Signal signal;
  private final StreamState stream;
  private final Dispatcher dispatcher;
  private final Updates updates;
  private final Tally tally;
  private final Calls calls;
  private final Map<Long, Assignment> assignments;
  private ByteString token = ByteString.EMPTY;
  private long streams;
  private boolean confirmed;

  Membership(
      Signal signal,
      StreamState stream,
      Dispatcher dispatcher,
      Updates updates,
      Tally tally,
      Calls calls) {
    this.signal = signal;
    this.stream = stream;
    this.dispatcher = dispatcher;
    this.updates = updates;
    this.tally = tally;
    this.calls = calls;
    assignments = dispatcher.assignments;
  }

  /** Returns what the next stream presents. */
  Resumption nextStream() {
    confirmed = false;
    // Those that do not fit are lost, so keep the ones whose work would be repeated.
    var byNeed = assignments.values().stream().sorted(Comparator.comparing(a -> !a.unfinished()));
    byNeed.skip(MAX_RESUMED).toList().forEach(dispatcher::end);
    var resumption = Resumption.newBuilder().setToken(token).setStream(++streams);
    assignments.values().forEach(assignment -> resumption.addAssignments(assignment.resumed()));
    return resumption.build();
  }

  /** Returns whether the latest stream has been confirmed. */
  boolean confirmed() {
    return confirmed;
  }

  /** Returns whether an assignment has a running handler, or progress that is not committed. */
  boolean unfinished() {
    return assignments.values().stream().anyMatch(Assignment::unfinished);
  }

  void apply(ConsumeStreamResponse response) {
    if (!stream.online) {
      accepted(response);
    }
    applyProgress(response);
    for (Assignment assignment : known(response.getRevokedList())) {
      assignment.revoked = true;
      dispatcher.schedule(assignment);
    }
    for (Assignment assignment : known(response.getLostList())) {
      if (!assignment.released()) {
        logLoss(assignment, response.getLossReasonsList());
      }
      dispatcher.end(assignment);
    }
    response.getFailuresList().forEach(dispatcher::unreadable);
    if (!response.getResumeToken().isEmpty()) {
      token = response.getResumeToken();
    }
    if (response.getConfirmed()) {
      confirmed = true;
      stream.sureUntil = Deadline.in(CONFIRMATION_MS);
      dispatcher.startRunners();
    }
    known(response.getReleasedList()).forEach(dispatcher::end);
    // Turns may be waiting for a commit or a confirmation.
    signal.wake();
  }

  /** Drops all records, because the stream has ended. Running handlers continue. */
  void streamEnded() {
    stream.online = false;
    updates.clear();
    stream.sureUntil = Deadline.in(0);
    if (token.isEmpty()) {
      loseAll();
    }
    assignments.values().forEach(Assignment::streamEnded);
    signal.wake();
  }

  /** Ends all assignments, because no stream will resume them. */
  void loseAll() {
    token = ByteString.EMPTY;
    List.copyOf(assignments.values()).forEach(dispatcher::end);
    signal.wake();
  }

  private static void logLoss(Assignment assignment, List<LossReason> reasons) {
    String text = "lost " + assignment.source + ", so its uncommitted records are delivered again";
    var reason = reasons.stream().filter(loss -> loss.getAssignment() == assignment.id).findFirst();
    Log.warn(text + reason.map(loss -> ": " + loss.getReason()).orElse(""));
  }

  private void accepted(ConsumeStreamResponse first) {
    requireSupport(first.getSupportsModes() || !calls.transforms(), "transform records");
    requireSupport(first.getResumable(), "resume consumers");
    requireSupport(first.getGivesUp() || calls.deadLetters == null, "give records up by time");
    requireSupport(first.getSupportsModes() || !calls.choosesStart(), "start at a chosen offset");
    stream.online = true;
    for (Assignment assignment : assignments.values()) {
      updates.watch(assignment);
      dispatcher.schedule(assignment);
    }
    // What was finished during the break is safe only once it is committed.
    updates.hurry(unfinished());
  }

  private void applyProgress(ConsumeStreamResponse response) {
    response.getAssignedList().forEach(dispatcher::assign);
    for (var delivery : response.getDeliveriesList()) {
      Assignment assignment = assignments.get(delivery.getAssignment());
      if (assignment != null && delivery.getDeadLetter()) {
        noteDeadLetter(assignment, delivery.getOffset());
      }
      if (assignment != null && delivery.getRewinds() >= assignment.rewinds) {
        assignment.receive(delivery);
        dispatcher.schedule(assignment);
      }
    }
    tally.published.add(response.getCommittedOutputs());
    tally.deadLetters.add(response.getCommittedDeadLetters());
    for (var commit : response.getCommittedList()) {
      Assignment assignment = assignments.get(commit.getAssignment());
      if (assignment != null) {
        assignment.committed = Math.max(assignment.committed, commit.getOffset());
      }
    }
  }

  /** The broker can repeat the delivery of a dead letter after a pause, or on the next stream. */
  private void noteDeadLetter(Assignment assignment, long position) {
    if (position > assignment.lastDeadLetter) {
      assignment.lastDeadLetter = position;
      // A transformation counts its dead letters when they are committed.
      tally.deadLetters.add(calls.transforms() ? 0 : 1);
      Log.warn(
          "the broker has made position "
              + position
              + " of "
              + assignment.source
              + " a dead letter");
    }
  }

  private List<Assignment> known(List<Long> ids) {
    return ids.stream().filter(assignments::containsKey).map(assignments::get).toList();
  }
}
