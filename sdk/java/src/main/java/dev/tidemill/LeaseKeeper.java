package dev.tidemill;

import io.grpc.StatusRuntimeException;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Optional;
import java.util.function.Function;
import tidemill.v1.AcknowledgeRequest;
import tidemill.v1.ExtendRequest;
import tidemill.v1.QueuesGrpc;
import tidemill.v1.ReceiveNext;
import tidemill.v1.ReceiveResponse;
import tidemill.v1.RejectRequest;
import tidemill.v1.ReleaseRequest;
import tidemill.v1.SettleResponse;

/** Extends and settles the leases of one worker. */
final class LeaseKeeper {
  static final int MAX_RECEIPTS = 10_000;

  private static final long EXTEND_RETRY_MS = 200;
  private static final long MIN_EXTEND_TIMEOUT_MS = 2000;
  private static final long FIRST_FALLBACK_MS = 100;
  private static final long LAST_FALLBACK_MS = 30_000;

  private final Stubs stubs;
  private final Signal signal;
  private final String queue;
  private final String name;
  private final Reopening reopening;

  /** The worker, whose acknowledgements can lease its next messages. */
  interface Receiver {
    /** Returns what an acknowledgement should ask for now. */
    Optional<ReceiveNext> wantedNext();

    /** Takes the messages that an acknowledgement has leased. */
    void acceptNext(ReceiveResponse response);
  }

  LeaseKeeper(Stubs stubs, Signal signal, String queue, String name, Reopening reopening) {
    this.name = name;
    this.stubs = stubs;
    this.signal = signal;
    this.queue = queue;
    this.reopening = reopening;
  }

  /**
   * Cancels the leases that have run out or are no longer wanted, and starts to extend those that
   * are due.
   */
  void check(Collection<Lease> leases) {
    var due = new ArrayList<Lease>();
    for (Lease lease : leases) {
      if (lease.expiry.passed() || signal.cancelled()) {
        lease.lose();
      } else if (!lease.extending && !lease.job.cancelled() && lease.extension.passed()) {
        lease.extending = true;
        due.add(lease);
      }
    }
    for (List<Lease> part : Lists.chunks(due, MAX_RECEIPTS)) {
      int durationMs = part.get(0).durationMs;
      Threads.run(() -> extend(part, durationMs));
    }
  }

  /** Returns the acknowledgement of these leases, which is not sent yet. */
  Settlement acknowledgement(List<Lease> leases, Receiver receiver) {
    return settlement(leases, receipts -> acknowledge(receipts, receiver));
  }

  private SettleResponse acknowledge(List<String> receipts, Receiver receiver) {
    var request = AcknowledgeRequest.newBuilder().setQueue(queue).addAllReceipts(receipts);
    receiver.wantedNext().ifPresent(request::setReceiveNext);
    SettleResponse response = queues().acknowledge(request.build());
    if (response.hasNext()) {
      receiver.acceptNext(response.getNext());
    }
    return response;
  }

  /** Rejects or releases a message whose handler has failed. */
  void settle(Lease lease, Throwable failure) {
    String error = Texts.error(failure);
    if (failure instanceof Job.Reject) {
      var request = RejectRequest.newBuilder().setQueue(queue).setWorkerName(name).setError(error);
      settlement(
              List.of(lease),
              receipts -> queues().reject(request.clone().addAllReceipts(receipts).build()))
          .run();
    } else if (failure instanceof Job.RetryAfter retry) {
      release(
          List.of(lease), ReleaseRequest.newBuilder().setError(error).setDelayMs(retry.delayMs));
    } else {
      long delayMs = fallbackDelayMs(lease.job.deliveries());
      release(
          List.of(lease), ReleaseRequest.newBuilder().setError(error).setFallbackDelayMs(delayMs));
    }
  }

  /** Returns the delay after a failure, for a queue that has no backoff of its own. */
  static long fallbackDelayMs(int deliveries) {
    return (long) Math.min(LAST_FALLBACK_MS, FIRST_FALLBACK_MS * Math.pow(2, deliveries - 1));
  }

  /** Returns messages whose handlers never ran, without counting the deliveries. */
  void giveBack(List<Lease> leases) {
    for (List<Lease> part : Lists.chunks(leases, MAX_RECEIPTS)) {
      release(part, ReleaseRequest.newBuilder().setNotStarted(true));
    }
  }

  private void release(List<Lease> leases, ReleaseRequest.Builder request) {
    request.setQueue(queue).setWorkerName(name);
    settlement(
            leases, receipts -> queues().release(request.clone().addAllReceipts(receipts).build()))
        .run();
  }

  private Settlement settlement(
      List<Lease> leases, Function<List<String>, SettleResponse> request) {
    return new Settlement(signal, reopening, leases, request);
  }

  private QueuesGrpc.QueuesBlockingStub queues() {
    return stubs.queues(Stubs.TIMEOUT_MS);
  }

  private void extend(List<Lease> leases, int durationMs) {
    var request = ExtendRequest.newBuilder().setQueue(queue).setLeaseMs(durationMs);
    leases.forEach(lease -> request.addReceipts(lease.receipt()));
    Deadline sent = Deadline.in(0);
    var refused = new HashMap<Integer, TidemillException>();
    TidemillException failure = null;
    try {
      long timeoutMs = Math.min(Stubs.TIMEOUT_MS, Math.max(MIN_EXTEND_TIMEOUT_MS, durationMs / 3));
      for (var item : stubs.queues(timeoutMs).extend(request.build()).getRefusedList()) {
        refused.put(item.getIndex(), TidemillException.from(item.getError()));
      }
    } catch (StatusRuntimeException status) {
      failure = TidemillException.from(status);
      Log.warn("cannot extend leases: " + failure.getMessage());
    }
    synchronized (signal) {
      for (int i = 0; i < leases.size(); i++) {
        Lease lease = leases.get(i);
        TidemillException error = refused.getOrDefault(i, failure);
        lease.extending = false;
        if (error == null) {
          lease.renew(sent, durationMs);
        } else if (failure == null && !error.retryable()) {
          lease.lose();
        } else {
          long delayMs = Math.max(EXTEND_RETRY_MS, Math.min(2000, durationMs / 30));
          lease.extension = Deadline.in(Math.max(delayMs, error.retryAfter().toMillis()));
        }
      }
    }
  }
}
