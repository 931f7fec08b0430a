package dev.tidemill;

import io.grpc.StatusRuntimeException;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.function.Supplier;
import tidemill.v1.AcknowledgeRequest;
import tidemill.v1.ExtendRequest;
import tidemill.v1.RejectRequest;
import tidemill.v1.ReleaseRequest;
import tidemill.v1.SettleResponse;

/** Extends and settles the leases of one worker. */
final class LeaseKeeper {
  private static final long EXTEND_RETRY_MS = 200;
  private static final long MIN_EXTEND_TIMEOUT_MS = 2000;
  private static final long SETTLE_MS = 60_000;
  private static final long FIRST_FALLBACK_MS = 100;
  private static final long LAST_FALLBACK_MS = 30_000;
  private static final int MAX_ERROR_CHARS = 1024;

  private final Stubs stubs;
  private final Signal signal;
  private final String queue;
  private final Reopening reopening;

  LeaseKeeper(Stubs stubs, Signal signal, String queue, Reopening reopening) {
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
    if (!due.isEmpty()) {
      int durationMs = due.get(0).durationMs;
      Threads.run(() -> extend(due, durationMs));
    }
  }

  /** Reports how the handler ended. Returns whether the message was acknowledged. */
  boolean settle(Lease lease, Throwable failure) {
    if (failure == null) {
      var request = AcknowledgeRequest.newBuilder().setQueue(queue).addReceipts(lease.receipt());
      return send(lease, () -> stubs.queues(Stubs.TIMEOUT_MS).acknowledge(request.build()));
    }
    if (failure instanceof Job.Reject) {
      var request = RejectRequest.newBuilder().setQueue(queue).addReceipts(lease.receipt());
      request.setError(shorten(failure.getMessage()));
      send(lease, () -> stubs.queues(Stubs.TIMEOUT_MS).reject(request.build()));
    } else if (failure instanceof Job.RetryAfter retry) {
      var request = ReleaseRequest.newBuilder().setDelayMs(retry.delayMs);
      release(lease, request.setError(shorten(failure.getMessage())));
    } else {
      var request = ReleaseRequest.newBuilder().setError(shorten(failure.toString()));
      release(lease, request.setFallbackDelayMs(fallbackDelayMs(lease.job.deliveries())));
    }
    return false;
  }

  /** Returns the delay after a failure, for a queue that has no backoff of its own. */
  static long fallbackDelayMs(int deliveries) {
    return (long) Math.min(LAST_FALLBACK_MS, FIRST_FALLBACK_MS * Math.pow(2, deliveries - 1));
  }

  /** Returns a message whose handler never ran, without counting the delivery. */
  void giveBack(Lease lease) {
    release(lease, ReleaseRequest.newBuilder().setNotStarted(true));
  }

  private void release(Lease lease, ReleaseRequest.Builder request) {
    request.setQueue(queue).addReceipts(lease.receipt());
    send(lease, () -> stubs.queues(Stubs.TIMEOUT_MS).release(request.build()));
  }

  /** Throws only if the whole request is refused for good, which would happen to every message. */
  private boolean send(Lease lease, Supplier<SettleResponse> request) {
    Deadline limit = Deadline.in(SETTLE_MS);
    try {
      Backoff.retry(
          signal,
          () -> lease.job.cancelled() || limit.passed(),
          () -> {
            SettleResponse response = request.get();
            if (response.getRefusedCount() > 0) {
              throw TidemillException.from(response.getRefused(0).getError());
            }
            return response;
          });
      return true;
    } catch (TidemillException error) {
      boolean stale = List.of("RECEIPT_EXPIRED", "INVALID_RECEIPT").contains(error.code());
      if (!reopening.allowedAfter(error) && !stale) {
        throw error;
      }
      Log.warn(lease.job + " is not settled and may be delivered again: " + error.getMessage());
      return false;
    }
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

  private static String shorten(String text) {
    return text == null ? "" : text.substring(0, Math.min(text.length(), MAX_ERROR_CHARS));
  }
}
