package dev.tidemill;

import io.grpc.Channel;
import io.grpc.stub.ClientCallStreamObserver;
import io.grpc.stub.ClientResponseObserver;
import java.util.ArrayDeque;
import tidemill.v1.ConsumeRequest;
import tidemill.v1.ConsumeResponse;
import tidemill.v1.MessagesGrpc;

/**
 * One Consume stream. It is read while the handler runs, so that revocations and errors are noticed
 * at once. The broker's window of uncommitted records limits what it holds.
 */
final class Inbox
    implements ClientResponseObserver<ConsumeRequest, ConsumeResponse>, AutoCloseable {
  private final Signal signal;
  // The signal's monitor guards these. The first response stays until it is processed.
  private final ArrayDeque<ConsumeResponse> responses = new ArrayDeque<>();
  private boolean processing;
  private ClientCallStreamObserver<ConsumeRequest> call;
  private volatile TidemillException error;

  private Inbox(Signal signal) {
    this.signal = signal;
  }

  static Inbox open(Channel channel, ConsumeRequest request, Signal signal) {
    var inbox = new Inbox(signal);
    MessagesGrpc.newStub(channel).consume(request, inbox);
    return inbox;
  }

  /** Waits for the next response. Returns null after a stop, and throws the stream's error. */
  ConsumeResponse next() {
    synchronized (signal) {
      if (processing) {
        responses.remove();
      }
      signal.await(Signal.FOREVER_MS, () -> ended() || !responses.isEmpty());
      processing = !ended();
      throwIfBroken();
      return processing ? responses.peek() : null;
    }
  }

  /** Returns whether no further record of this stream should be handled. */
  boolean ended() {
    return error != null || signal.stopped();
  }

  /** Returns whether a partition is waiting for this consumer's commits in order to move. */
  boolean revoking() {
    synchronized (signal) {
      return responses.stream().anyMatch(response -> response.getRevokedCount() > 0);
    }
  }

  /** Returns the error that has ended the stream, or null. */
  TidemillException error() {
    return error;
  }

  /** Throws the stream's error, if it has one and no stop was requested. */
  void throwIfBroken() {
    if (error != null && !signal.stopped()) {
      throw error;
    }
  }

  @Override
  public void beforeStart(ClientCallStreamObserver<ConsumeRequest> stream) {
    call = stream;
  }

  @Override
  public void onNext(ConsumeResponse response) {
    // The window does not limit reports of unreadable partitions, but the broker repeats them.
    boolean onlyFailures =
        response.getFailuresCount() > 0
            && response.getRecordsCount() + response.getGapsCount() + response.getRevokedCount()
                == 0;
    synchronized (signal) {
      if (!onlyFailures || responses.isEmpty() || responses.getLast().getFailuresCount() == 0) {
        responses.add(response);
        signal.wake();
      }
    }
  }

  @Override
  public void onError(Throwable failure) {
    error = TidemillException.from(failure);
    signal.wake();
  }

  @Override
  public void onCompleted() {
    onError(TidemillException.streamEnded());
  }

  @Override
  public void close() {
    call.cancel("the consumer closed the stream", null);
  }
}
