package dev.tidemill;

import java.util.ArrayDeque;
import java.util.HashMap;
import java.util.Map;

/** Limits the memory of accepted records, so that a full destination leaves room for the others. */
final class Room {
  private static final long SHARED_BYTES = 32 << 20;
  // Beyond the shared room, a topic or queue may hold this much, until all hold MAX_BYTES.
  private static final long OWN_BYTES = 1 << 20;
  private static final long MAX_BYTES = 64 << 20;

  // The outbox's monitor, which guards the following fields.
  private final Signal signal;
  private final Map<Destination, Share> shares = new HashMap<>();
  private long bytes;
  private int waiting;

  /** What one topic or queue holds, and the callers that wait to add to it. */
  private static final class Share {
    final ArrayDeque<Thread> turns = new ArrayDeque<>(1);
    long bytes;
  }

  Room(Signal signal) {
    this.signal = signal;
  }

  /** Takes room if there is some, ahead of any waiting caller. */
  boolean tryTake(Destination destination, int size) {
    synchronized (signal) {
      Share share = share(destination);
      boolean taken = tryTake(share, size);
      dropIfUnused(destination, share);
      return taken;
    }
  }

  /** Waits for room, after the destination's earlier callers. Returns false after a stop. */
  boolean take(Destination destination, int size) throws InterruptedException {
    synchronized (signal) {
      Share share = share(destination);
      if (share.turns.isEmpty() && tryTake(share, size)) {
        return true;
      }
      Thread caller = Thread.currentThread();
      share.turns.add(caller);
      waiting++;
      try {
        while (!signal.stopped()) {
          if (share.turns.peek() == caller && tryTake(share, size)) {
            return true;
          }
          signal.wait();
        }
        return false;
      } finally {
        share.turns.remove(caller);
        waiting--;
        dropIfUnused(destination, share);
        signal.wake();
      }
    }
  }

  void release(Destination destination, int size) {
    synchronized (signal) {
      Share share = share(destination);
      share.bytes -= size;
      bytes -= size;
      dropIfUnused(destination, share);
      if (waiting > 0 || bytes == 0) {
        signal.wake();
      }
    }
  }

  /** Returns the number of callers that wait for room. */
  int waiting() {
    synchronized (signal) {
      return waiting;
    }
  }

  /** Returns whether no record holds room or waits for it. */
  boolean empty() {
    synchronized (signal) {
      return shares.isEmpty();
    }
  }

  private boolean tryTake(Share share, int size) {
    if (bytes + size > (share.bytes < OWN_BYTES ? MAX_BYTES : SHARED_BYTES)) {
      return false;
    }
    share.bytes += size;
    bytes += size;
    return true;
  }

  private Share share(Destination destination) {
    return shares.computeIfAbsent(destination.whole(), whole -> new Share());
  }

  private void dropIfUnused(Destination destination, Share share) {
    if (share.bytes == 0 && share.turns.isEmpty()) {
      shares.remove(destination.whole());
    }
  }
}
