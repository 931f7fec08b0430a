package dev.tidemill;

import io.grpc.Channel;
import io.grpc.stub.ClientCallStreamObserver;
import io.grpc.stub.StreamObserver;
import java.util.function.Consumer;
import tidemill.v1.QueuesGrpc;
import tidemill.v1.ReceiveResponse;
import tidemill.v1.ReceiveStreamRequest;

/** One ReceiveStream. The worker's monitor guards it. */
final class JobStream implements StreamObserver<ReceiveResponse> {
  private final Signal signal;
  private final Consumer<ReceiveResponse> receiver;
  private ClientCallStreamObserver<ReceiveStreamRequest> requests;
  int credit;
  TidemillException error;

  JobStream(Signal signal, Consumer<ReceiveResponse> receiver) {
    this.signal = signal;
    this.receiver = receiver;
  }

  void open(Channel channel, ReceiveStreamRequest first) {
    var observer = QueuesGrpc.newStub(channel).receiveStream(this);
    requests = (ClientCallStreamObserver<ReceiveStreamRequest>) observer;
    credit = first.getCredit();
    requests.onNext(first);
  }

  void grant(int messages) {
    credit += messages;
    requests.onNext(ReceiveStreamRequest.newBuilder().setCredit(messages).build());
  }

  void cancel() {
    requests.cancel("the worker closed the stream", null);
  }

  @Override
  public void onNext(ReceiveResponse response) {
    synchronized (signal) {
      credit -= response.getMessagesCount();
      receiver.accept(response);
      signal.wake();
    }
  }

  @Override
  public void onError(Throwable failure) {
    synchronized (signal) {
      error = TidemillException.from(failure);
      signal.wake();
    }
  }

  @Override
  public void onCompleted() {
    onError(TidemillException.streamEnded());
  }
}
