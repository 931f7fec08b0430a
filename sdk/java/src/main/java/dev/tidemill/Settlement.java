package dev.tidemill;

import io.grpc.StatusRuntimeException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.BiConsumer;
import java.util.function.Function;
import tidemill.v1.SettleResponse;

/** A request that settles leases, and is repeated for those for which a retry can help. */
final class Settlement {
  private static final long LIMIT_MS = 60_000;
  private static final Set<String> STALE = Set.of("RECEIPT_EXPIRED", "INVALID_RECEIPT");

  private final Signal signal;
  private final Reopening reopening;
  private final Function<List<String>, SettleResponse> request;
  private final Deadline limit = Deadline.in(LIMIT_MS);
  private final Backoff backoff = new Backoff();
  private List<Lease> open;
  private TidemillException lastError;

  Settlement(
      Signal signal,
      Reopening reopening,
      List<Lease> leases,
      Function<List<String>, SettleResponse> request) {
    this.signal = signal;
    this.reopening = reopening;
    this.request = request;
    open = leases;
  }

  /** Returns the leases that have no result yet. */
  List<Lease> open() {
    return open;
  }

  /** Repeats the request until each lease is settled or given up. */
  void run() {
    attempt((leases, settled) -> {});
    while (!open.isEmpty()) {
      backOff();
      attempt((leases, settled) -> {});
    }
  }

  void backOff() {
    signal.await(backoff.after(lastError), () -> open.stream().allMatch(this::hopeless));
  }

  /**
   * Sends the request once, and passes on the leases that are settled or given up. It throws only
   * if the request is refused for good, which would happen to every message.
   */
  void attempt(BiConsumer<List<Lease>, Boolean> onResult) {
    Map<Integer, TidemillException> errors = send();
    var settled = new ArrayList<Lease>();
    var givenUp = new ArrayList<Lease>();
    var again = new ArrayList<Lease>();
    for (int i = 0; i < open.size(); i++) {
      Lease lease = open.get(i);
      TidemillException error = errors.get(i);
      if (error == null) {
        settled.add(lease);
      } else if (error.retryable() && !hopeless(lease)) {
        again.add(lease);
        lastError = error;
      } else if (reopening.allowedAfter(error) || STALE.contains(error.code())) {
        Log.warn(lease.job + " is not settled and may be delivered again: " + error.getMessage());
        givenUp.add(lease);
      } else {
        throw error;
      }
    }
    open = again;
    onResult.accept(settled, true);
    onResult.accept(givenUp, false);
  }

  /** Returns the errors by the position of their lease. */
  private Map<Integer, TidemillException> send() {
    var errors = new HashMap<Integer, TidemillException>();
    try {
      SettleResponse response = request.apply(open.stream().map(Lease::receipt).toList());
      for (var refused : response.getRefusedList()) {
        errors.put(refused.getIndex(), TidemillException.from(refused.getError()));
      }
    } catch (StatusRuntimeException failure) {
      var error = TidemillException.from(failure);
      for (int i = 0; i < open.size(); i++) {
        errors.put(i, error);
      }
    }
    return errors;
  }

  private boolean hopeless(Lease lease) {
    return lease.job.cancelled() || limit.passed() || signal.cancelled();
  }
}
