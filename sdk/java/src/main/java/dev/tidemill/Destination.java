package dev.tidemill;

import com.google.protobuf.MessageLite;
import java.util.ArrayList;
import java.util.List;
import tidemill.v1.Common;
import tidemill.v1.InitPublisherRequest;
import tidemill.v1.OutgoingMessage;
import tidemill.v1.PublishRequest;
import tidemill.v1.SendRequest;

/** A topic, one of its partitions, or a queue. It hides how Publish and Send differ. */
record Destination(String name, boolean queue, int partition) {
  static final int MAX_REQUEST_BYTES = 4 << 20;
  static final int MAX_REQUEST_RECORDS = 10_000;

  /** The result for one record, which has either {@code written} or {@code error}. */
  record Result(Written written, Common.Error error) {}

  /** The results of a request, and the next Publisher or null. */
  record Response(List<Result> results, Common.Publisher next) {}

  /** Returns whether a request that holds this much has room for another record. */
  static boolean fits(int records, long bytes, int nextBytes) {
    return records == 0 || records < MAX_REQUEST_RECORDS && bytes + nextBytes <= MAX_REQUEST_BYTES;
  }

  /** Returns the topic or queue, without a partition. */
  Destination whole() {
    return partition == Message.ANY_PARTITION
        ? this
        : new Destination(name, queue, Message.ANY_PARTITION);
  }

  Common.Publisher init(Stubs stubs, long timeoutMs, Common.Publisher previous) {
    var request = InitPublisherRequest.newBuilder();
    if (previous != null) {
      request.setPrevious(previous);
    }
    request = queue ? request.setQueue(name) : request.setTopic(name);
    return stubs.messages(timeoutMs).initPublisher(request.build()).getPublisher();
  }

  PublishRequest.Builder publishRequest() {
    var request = PublishRequest.newBuilder().setTopic(name);
    return partition == Message.ANY_PARTITION ? request : request.setPartition(partition);
  }

  Response write(Stubs stubs, long timeoutMs, Common.Publisher publisher, List<MessageLite> items) {
    var results = new ArrayList<Result>(items.size());
    if (queue) {
      var request = SendRequest.newBuilder().setQueue(name).setPublisher(publisher);
      items.forEach(item -> request.addMessages((OutgoingMessage) item));
      var response = stubs.queues(timeoutMs).send(request.build());
      for (var r : response.getResultsList()) {
        var written = new Written(r.getPartition(), r.getOffset(), r.getId(), r.getDuplicate());
        results.add(r.hasError() ? new Result(null, r.getError()) : new Result(written, null));
      }
      return new Response(results, response.hasPublisher() ? response.getPublisher() : null);
    }
    var request = publishRequest().setPublisher(publisher);
    items.forEach(item -> request.addRecords((Common.Record) item));
    var response = stubs.messages(timeoutMs).publish(request.build());
    for (var r : response.getResultsList()) {
      var written = new Written(r.getPartition(), r.getOffset(), "", false);
      results.add(r.hasError() ? new Result(null, r.getError()) : new Result(written, null));
    }
    return new Response(results, response.hasPublisher() ? response.getPublisher() : null);
  }
}
