package dev.tidemill;

import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;
import tidemill.v1.CommitProgressRequest;
import tidemill.v1.CommitRequest;
import tidemill.v1.CommitResponse;
import tidemill.v1.ConsumeResponse;
import tidemill.v1.ConsumedRecord;
import tidemill.v1.PartitionOffset;

/** Calls a handler for one record at a time, and commits after it. */
final class GroupConsumer implements Runnable {
  private static final long PROGRESS_INTERVAL_MS = 1000;
  // How long a commit is still retried when the stream has ended.
  private static final long LAST_COMMIT_MS = 10_000;
  private static final Set<String> MEMBERSHIP_LOST = Set.of("FENCED_MEMBER", "UNKNOWN_MEMBER");

  private final Stubs stubs;
  private final Signal signal;
  private final Reader reader;
  private final Handler<Received> handler;

  GroupConsumer(Stubs stubs, Signal signal, ConsumeOptions options, Handler<Received> handler) {
    this.stubs = stubs;
    this.signal = signal;
    this.reader = new Reader(stubs, signal, options);
    this.handler = handler;
  }

  @Override
  public void run() {
    while (!signal.stopped()) {
      try {
        reader.read((inbox, response) -> new Batch(inbox, response).process());
        reader.pause(null);
      } catch (TidemillException error) {
        if (!reader.reopening.allowedAfter(error)) {
          throw error;
        }
        reader.pause(error);
      }
    }
  }

  /** Returns the offset of the first of these records in each partition. */
  static List<PartitionOffset> firstOffsets(List<ConsumedRecord> records) {
    var first = new LinkedHashMap<Map.Entry<String, Integer>, PartitionOffset>();
    for (ConsumedRecord record : records) {
      first.computeIfAbsent(
          Map.entry(record.getTopic(), record.getPartition()),
          partition ->
              PartitionOffset.newBuilder()
                  .setTopic(record.getTopic())
                  .setPartition(record.getPartition())
                  .setOffset(record.getOffset())
                  .build());
    }
    return List.copyOf(first.values());
  }

  /** The progress within one response. */
  private final class Batch {
    private final Inbox inbox;
    private final ConsumeResponse response;
    private final List<ConsumedRecord> records;
    private Deadline nextProgress = Deadline.in(PROGRESS_INTERVAL_MS);
    private int handled;
    private int committed;
    private boolean usable = true;

    Batch(Inbox inbox, ConsumeResponse response) {
      this.inbox = inbox;
      this.response = response;
      this.records = response.getRecordsList();
    }

    boolean process() {
      try {
        handleRecords();
      } catch (RuntimeException | Error failure) {
        try {
          commitProgress();
        } catch (TidemillException second) {
          failure.addSuppressed(second);
        }
        throw failure;
      }
      if (handled < records.size()) {
        commitProgress();
        return false;
      }
      if (!response.getToken().isEmpty()) {
        var request = CommitRequest.newBuilder().setToken(response.getToken()).build();
        commit(() -> stubs.messages(Stubs.TIMEOUT_MS).commit(request));
      }
      return usable;
    }

    private void handleRecords() {
      BooleanSupplier mayRetry = this::commitProgress;
      for (ConsumedRecord record : records) {
        if (nextProgress.passed()) {
          commitProgress();
        }
        if (!usable || !reader.handle(inbox, new Received(record), handler, mayRetry)) {
          return;
        }
        handled++;
      }
    }

    /** Returns whether the stream can continue. */
    private boolean commitProgress() {
      if (handled > committed) {
        committed = handled;
        var request =
            CommitProgressRequest.newBuilder()
                .setToken(response.getToken())
                .addAllPending(firstOffsets(records.subList(handled, records.size())))
                .build();
        commit(() -> stubs.messages(Stubs.TIMEOUT_MS).commitProgress(request));
        nextProgress = Deadline.in(PROGRESS_INTERVAL_MS);
      }
      return usable;
    }

    private void commit(Supplier<CommitResponse> request) {
      Deadline limit = Deadline.in(LAST_COMMIT_MS);
      try {
        var result = Backoff.retry(signal, () -> inbox.ended() && limit.passed(), request);
        usable &= result.getRefusedCount() == 0;
      } catch (TidemillException error) {
        if (!error.retryable() && !MEMBERSHIP_LOST.contains(error.code())) {
          throw error;
        }
        Log.warn("cannot commit, so some records will be delivered again: " + error.getMessage());
        usable = false;
      }
    }
  }
}
