package dev.tidemill;

import com.google.protobuf.ByteString;
import com.google.protobuf.CodedInputStream;
import com.google.protobuf.InvalidProtocolBufferException;
import io.grpc.stub.StreamObserver;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import tidemill.v1.Common;
import tidemill.v1.InitPublisherRequest;
import tidemill.v1.InitPublisherResponse;
import tidemill.v1.PublishBatchRequest;
import tidemill.v1.PublishBatchResponse;
import tidemill.v1.PublishRequest;
import tidemill.v1.RecordList;
import tidemill.v1.SendRequest;
import tidemill.v1.SendResponse;

/** A topic, one of its partitions, or a queue. It hides how the methods that write differ. */
record Destination(String name, boolean queue, int partition) {
  // The records of a request. With its other fields, it stays below nginx's default limit of 1 MiB.
  static final int MAX_REQUEST_BYTES = (1 << 20) - 4096;
  static final int MAX_REQUEST_RECORDS = 10_000;
  static final int MAX_BATCH_RECORDS = 32_768;

  /** Returns the topic or queue, without a partition. */
  Destination whole() {
    return partition == Message.ANY_PARTITION
        ? this
        : new Destination(name, queue, Message.ANY_PARTITION);
  }

  /** Returns the number of the Protobuf field as which a {@link Batch} encodes its records. */
  int field() {
    return queue ? SendRequest.MESSAGES_FIELD_NUMBER : RecordList.RECORDS_FIELD_NUMBER;
  }

  int maxRecords() {
    return queue ? MAX_REQUEST_RECORDS : MAX_BATCH_RECORDS;
  }

  int maxHeaders() {
    return queue ? 100_000 : 500_000;
  }

  InitPublisherResponse init(Stubs stubs, long timeoutMs, Common.Publisher previous) {
    var request = InitPublisherRequest.newBuilder();
    if (previous != null) {
      request.setPrevious(previous);
    }
    request = queue ? request.setQueue(name) : request.setTopic(name);
    return stubs.messages(timeoutMs).initPublisher(request.build());
  }

  PublishRequest.Builder publishRequest() {
    var request = PublishRequest.newBuilder().setTopic(name);
    return partition == Message.ANY_PARTITION ? request : request.setPartition(partition);
  }

  /** Starts a PublishBatch or Send request. */
  CompletableFuture<Response> write(
      Stubs stubs, long timeoutMs, Common.Publisher publisher, Batch batch, boolean afterPrevious) {
    if (queue) {
      return send(stubs, timeoutMs, publisher, batch);
    }
    var request = PublishBatchRequest.newBuilder().setTopic(name).setRecords(batch.bytes());
    request.setPublisher(publisher).setAfterPrevious(afterPrevious);
    if (partition != Message.ANY_PARTITION) {
      request.setPartition(partition);
    }
    int count = batch.records.size();
    CompletableFuture<PublishBatchResponse> response =
        call(to -> stubs.asyncMessages(timeoutMs).publishBatch(request.build(), to));
    return response.thenApply(results -> Response.of(results, count));
  }

  private CompletableFuture<Response> send(
      Stubs stubs, long timeoutMs, Common.Publisher publisher, Batch batch) {
    var request = parse(batch.bytes()).toBuilder().setQueue(name).setPublisher(publisher);
    int count = batch.records.size();
    CompletableFuture<SendResponse> response =
        call(to -> stubs.asyncQueues(timeoutMs).send(request.build(), to));
    return response.thenApply(results -> Response.of(results, count));
  }

  /** The result refers to the bytes instead of copying them. */
  private static SendRequest parse(ByteString bytes) {
    CodedInputStream in = bytes.newCodedInput();
    in.enableAliasing(true);
    try {
      return SendRequest.parser().parseFrom(in);
    } catch (InvalidProtocolBufferException malformed) {
      throw new IllegalStateException("cannot decode the client's own records", malformed);
    }
  }

  private static <T> CompletableFuture<T> call(Consumer<StreamObserver<T>> start) {
    var result = new CompletableFuture<T>();
    start.accept(
        new StreamObserver<>() {
          @Override
          public void onNext(T response) {
            result.complete(response);
          }

          @Override
          public void onError(Throwable failure) {
            result.completeExceptionally(failure);
          }

          @Override
          public void onCompleted() {
            if (!result.isDone()) {
              onError(TidemillException.internal("the broker sent no response"));
            }
          }
        });
    return result;
  }
}
