package dev.tidemill;

import java.util.LinkedHashMap;
import java.util.List;
import java.util.Set;
import java.util.function.Supplier;
import tidemill.v1.CommitProgressRequest;
import tidemill.v1.CommitRequest;
import tidemill.v1.CommitResponse;
import tidemill.v1.ConsumeResponse;
import tidemill.v1.PartitionOffset;

/** Consumes from a broker without ConsumeStream: one call at a time, with commits by token. */
final class TokenConsumer {
  private static final long PROGRESS_INTERVAL_MS = 1000;
  // How long a commit is still retried when the stream has ended.
  private static final long LAST_COMMIT_MS = 10_000;
  private static final Set<String> MEMBERSHIP_LOST = Set.of("FENCED_MEMBER", "UNKNOWN_MEMBER");

  private final Stubs stubs;
  private final Pauses pauses;
  private final Signal signal;
  private final String group;
  private final Calls calls;
  private final Reader reader;
  private boolean warnOfConcurrency;
  private boolean warnOfPause = true;

  TokenConsumer(
      Services services, Signal signal, ConsumeOptions options, Calls calls, Reopening reopening) {
    this.signal = signal;
    this.calls = calls;
    stubs = services.stubs();
    pauses = services.pauses();
    group = options.request.getGroup();
    warnOfConcurrency = options.concurrencyOrDefault() > 1;
    var request = options.toRequest().toBuilder().setMaxRecords(calls.atMostOnce ? 1 : 0);
    reader = new Reader(stubs, signal, request.build(), calls, reopening);
  }

  /** Reads one stream until it must be left or a stop is requested, or throws its error. */
  void runStream() {
    if (warnOfConcurrency) {
      warnOfConcurrency = false;
      Log.warn("concurrency needs brokers of version 0.5.0, so one handler runs at a time");
    }
    reader.read((inbox, response) -> new Progress(inbox, response).process());
  }

  /** Returns the offset of the first of these records in each partition. */
  private static List<PartitionOffset> firstOffsets(List<Received> records) {
    var first = new LinkedHashMap<TopicPartition, PartitionOffset>();
    records.forEach(record -> first.computeIfAbsent(record.source, p -> p.at(record.offset())));
    return List.copyOf(first.values());
  }

  /** The progress within one response. */
  private final class Progress implements Reader.Gate {
    private final Inbox inbox;
    private final ConsumeResponse response;
    private final List<Received> records;
    private Deadline nextProgress = Deadline.in(PROGRESS_INTERVAL_MS);
    private int handled;
    private int committed;
    // The records before this index were in a list that failed, and are passed one by one.
    private int singlesUntil;
    private boolean usable = true;

    Progress(Inbox inbox, ConsumeResponse response) {
      this.inbox = inbox;
      this.response = response;
      this.records = response.getRecordsList().stream().map(Received::new).toList();
    }

    /** Returns whether the stream can continue. */
    boolean process() {
      if (calls.atMostOnce) {
        return commitAndHandle();
      }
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
      return commitAll();
    }

    /** Waits while the record's partition is paused. */
    @Override
    public boolean mayCall(Received record) {
      if (!paused(record)) {
        return true;
      } else if (warnOfPause) {
        warnOfPause = false;
        Log.warn("on a broker before 0.5.0, the paused " + record.source + " holds up the others");
      }
      if (!commitProgress()) {
        return false;
      }
      signal.await(Signal.FOREVER_MS, () -> !paused(record) || inbox.ended() || inbox.revoking());
      return !paused(record) && !inbox.ended();
    }

    @Override
    public boolean mayRetry() {
      return commitProgress();
    }

    private boolean paused(Received record) {
      return pauses.paused(group, record.topic(), record.partition());
    }

    private boolean commitAndHandle() {
      if (!records.stream().allMatch(this::mayCall) || inbox.ended() || !commitAll()) {
        return false;
      }
      for (Received record : records) {
        Exception failure = signal.cancelled() ? null : calls.call(record);
        if (failure != null && !signal.cancelled()) {
          calls.skips(record, failure, new Retry(record.offset()));
        }
      }
      return true;
    }

    private void handleRecords() {
      boolean going = true;
      while (going && handled < records.size()) {
        if (nextProgress.passed()) {
          commitProgress();
        }
        going = usable && handleNext();
      }
    }

    /** Handles the next record or list. Returns false if the stream must be left. */
    private boolean handleNext() {
      Received first = records.get(handled);
      int last = handled < singlesUntil ? 0 : Math.min(records.size(), handled + calls.batchSize);
      int end = handled + 1;
      while (end < last && records.get(end).source.equals(first.source)) {
        end++;
      }
      if (end == handled + 1) {
        boolean processed = reader.handle(inbox, first, this);
        handled += processed ? 1 : 0;
        return processed;
      } else if (inbox.ended() || !mayCall(first)) {
        return false;
      }
      List<Received> list = records.subList(handled, end);
      Exception failure = calls.call(list);
      if (signal.cancelled()) {
        return false;
      } else if (failure == null) {
        handled = end;
      } else {
        Calls.logFailedList(list, failure);
        singlesUntil = end;
      }
      return true;
    }

    private boolean commitAll() {
      if (!response.getToken().isEmpty()) {
        var request = CommitRequest.newBuilder().setToken(response.getToken()).build();
        commit(() -> stubs.messages(Stubs.TIMEOUT_MS).commit(request));
      }
      return usable;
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
        commitFailed(error);
        usable = false;
      }
    }
  }

  /** Only warns if the group can continue from its earlier commit, and otherwise throws. */
  static void commitFailed(TidemillException error) {
    if (!error.retryable() && !MEMBERSHIP_LOST.contains(error.code())) {
      throw error;
    }
    Log.warn("cannot commit, so some records will be delivered again: " + error.getMessage());
  }
}
