package dev.tidemill;

import com.google.protobuf.ByteString;
import io.grpc.Status;
import io.grpc.StatusException;
import io.grpc.stub.StreamObserver;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Predicate;
import tidemill.v1.AssignmentOffset;
import tidemill.v1.Common;
import tidemill.v1.ConsumeStreamRequest;
import tidemill.v1.ConsumeStreamResponse;
import tidemill.v1.ConsumeStreamStart;
import tidemill.v1.PartitionAction;
import tidemill.v1.PartitionAssignment;
import tidemill.v1.PartitionDelivery;
import tidemill.v1.PartitionUpdate;

/** The broker's side of a ConsumeStream for topic t. Partition N has the assignment N + 1. */
final class FakeStream implements StreamObserver<ConsumeStreamRequest> {
  final CountDownLatch cancelled = new CountDownLatch(1);
  volatile ConsumeStreamStart start;
  volatile boolean commitNow;
  volatile int largestRequest;

  /** How the stream ends when the client closes its side. */
  volatile Status end = Status.OK;

  private final StreamObserver<ConsumeStreamResponse> responses;
  private final Consumer<FakeStream> onStart;
  private final List<PartitionUpdate> updates = new ArrayList<>();
  private boolean ended;

  FakeStream(StreamObserver<ConsumeStreamResponse> responses, Consumer<FakeStream> onStart) {
    this.responses = responses;
    this.onStart = onStart;
  }

  static PartitionAssignment.Builder assignment(int partition) {
    return PartitionAssignment.newBuilder()
        .setId(partition + 1)
        .setGrant(ByteString.copyFromUtf8("grant" + partition))
        .setTopic("t")
        .setPartition(partition);
  }

  static PartitionDelivery.Builder delivery(int partition, long offset, String... values) {
    var delivery = PartitionDelivery.newBuilder().setAssignment(partition + 1).setOffset(offset);
    for (int i = 0; i < values.length; i++) {
      ByteString value = ByteString.copyFromUtf8(values[i]);
      delivery.addRecords(Common.Record.newBuilder().setOffset(offset + i).setValue(value));
    }
    return delivery.setNextOffset(offset + values.length);
  }

  synchronized void send(ConsumeStreamResponse.Builder response) {
    responses.onNext(response.build());
  }

  /** Sends the first response of a resumable stream. */
  FakeStream resume() {
    var token = ByteString.copyFromUtf8("token");
    var response = ConsumeStreamResponse.newBuilder().setResumable(true).setResumeToken(token);
    send(response.setSupportsModes(true).setGivesUp(!start.getDeadLetterTopic().isEmpty()));
    return this;
  }

  /** Confirms the member now, and then once a second until the stream ends. */
  synchronized FakeStream confirm() {
    if (!ended) {
      send(ConsumeStreamResponse.newBuilder().setConfirmed(true));
      CompletableFuture.delayedExecutor(1, TimeUnit.SECONDS).execute(this::confirm);
    }
    return this;
  }

  void commit(int partition, long offset) {
    var commit = AssignmentOffset.newBuilder().setAssignment(partition + 1).setOffset(offset);
    send(ConsumeStreamResponse.newBuilder().addCommitted(commit));
  }

  FakeStream assign(int partitions) {
    var response = ConsumeStreamResponse.newBuilder();
    for (int partition = 0; partition < partitions; partition++) {
      response.addAssigned(assignment(partition));
    }
    send(response);
    return this;
  }

  void deliver(int partition, long offset, String... values) {
    deliver(delivery(partition, offset, values));
  }

  void deliver(PartitionDelivery.Builder delivery) {
    send(ConsumeStreamResponse.newBuilder().addDeliveries(delivery));
  }

  void revoke(int partition) {
    send(ConsumeStreamResponse.newBuilder().addRevoked(partition + 1));
  }

  void fail(Status status) {
    fail(status.asException());
  }

  synchronized void fail(StatusException error) {
    ended = true;
    responses.onError(error);
  }

  synchronized List<PartitionUpdate> updates(int partition) {
    return updates.stream().filter(update -> update.getAssignment() == partition + 1).toList();
  }

  /** Returns the highest offset that was reported as processed. */
  long processed(int partition) {
    return updates(partition).stream().mapToLong(PartitionUpdate::getProcessed).max().orElse(0);
  }

  /** Returns the partition's first update that matches, once there is one. */
  synchronized PartitionUpdate await(int partition, Predicate<PartitionUpdate> matches)
      throws InterruptedException {
    while (updates(partition).stream().noneMatch(matches)) {
      wait();
    }
    return updates(partition).stream().filter(matches).findFirst().orElseThrow();
  }

  PartitionUpdate awaitAction(int partition, PartitionAction action) throws InterruptedException {
    return await(partition, update -> update.getAction() == action);
  }

  void awaitProcessed(int partition, long offset) throws InterruptedException {
    await(partition, update -> update.getProcessed() == offset);
  }

  @Override
  public synchronized void onNext(ConsumeStreamRequest request) {
    if (request.hasStart()) {
      start = request.getStart();
      onStart.accept(this);
    }
    largestRequest = Math.max(largestRequest, request.getSerializedSize());
    commitNow |= request.getCommitNow();
    updates.addAll(request.getUpdatesList());
    notifyAll();
  }

  @Override
  public synchronized void onError(Throwable failure) {
    ended = true;
    cancelled.countDown();
  }

  @Override
  public synchronized void onCompleted() {
    ended = true;
    if (end.isOk()) {
      responses.onCompleted();
    } else {
      fail(end);
    }
  }
}
