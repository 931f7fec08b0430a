package dev.tidemill;

import java.util.ArrayDeque;
import java.util.HashMap;
import java.util.List;
import tidemill.v1.Common;
import tidemill.v1.PublishBatchResponse;
import tidemill.v1.PublishResponse;
import tidemill.v1.PublishResult;
import tidemill.v1.PublishedRun;
import tidemill.v1.SendResponse;

/** The results of one request. Each record has either a place or an error. */
final class Response {
  final Written[] written;

  /** Null if every record is written. */
  TidemillException[] errors;

  /** The next Publisher, or null. */
  final Common.Publisher next;

  // Neighbours usually fail alike, and an exception is expensive to make.
  private Common.Error lastError;
  private TidemillException converted;

  /** The runs of one partition, and how many records of the first have their result. */
  private static final class Runs {
    final ArrayDeque<PublishedRun> left = new ArrayDeque<>(1);
    int used;
  }

  private Response(int records, Common.Publisher next) {
    written = new Written[records];
    this.next = next;
  }

  static Response of(SendResponse from, int records) {
    require(from.getResultsCount() == records);
    var response = new Response(records, from.hasPublisher() ? from.getPublisher() : null);
    for (int i = 0; i < records; i++) {
      var r = from.getResults(i);
      if (r.hasError()) {
        response.fail(i, r.getError());
      } else {
        response.written[i] =
            new Written(r.getPartition(), r.getOffset(), r.getId(), r.getDuplicate());
      }
    }
    return response;
  }

  static Response of(PublishBatchResponse from, int records) {
    boolean onePartition = from.getPartitionsCount() == 0;
    require(from.getRunsCount() > 0 && (onePartition || from.getPartitionsCount() == records));
    var byPartition = new HashMap<Integer, Runs>();
    for (PublishedRun run : from.getRunsList()) {
      require(run.getCount() > 0);
      byPartition.computeIfAbsent(run.getPartition(), partition -> new Runs()).left.add(run);
    }
    var response = new Response(records, from.hasPublisher() ? from.getPublisher() : null);
    for (int i = 0; i < records; i++) {
      int partition = onePartition ? from.getRuns(0).getPartition() : from.getPartitions(i);
      Runs runs = byPartition.get(partition);
      require(runs != null && !runs.left.isEmpty());
      PublishedRun run = runs.left.peek();
      if (run.hasError()) {
        response.fail(i, run.getError());
      } else {
        long offset = run.getBaseOffset() < 0 ? -1 : run.getBaseOffset() + runs.used;
        response.written[i] = new Written(partition, offset, "", false);
      }
      if (++runs.used == run.getCount()) {
        runs.left.remove();
        runs.used = 0;
      }
    }
    return response;
  }

  /** Returns the places of records that succeed or fail together, or throws their error. */
  static List<Written> written(PublishResponse from, int records) {
    require(from.getResultsCount() == records);
    for (PublishResult result : from.getResultsList()) {
      if (result.hasError()) {
        throw TidemillException.from(result.getError());
      }
    }
    return from.getResultsList().stream()
        .map(result -> new Written(result.getPartition(), result.getOffset(), "", false))
        .toList();
  }

  private void fail(int index, Common.Error error) {
    if (errors == null) {
      errors = new TidemillException[written.length];
    }
    if (!error.equals(lastError)) {
      lastError = error;
      converted = TidemillException.from(error);
    }
    errors[index] = converted;
  }

  private static void require(boolean matchesRequest) {
    if (!matchesRequest) {
      throw TidemillException.internal("the broker's response lacks the result of a record");
    }
  }
}
