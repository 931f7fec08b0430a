package dev.tidemill;

import io.grpc.stub.ClientCallStreamObserver;
import io.grpc.stub.ClientResponseObserver;
import java.util.ArrayDeque;
import tidemill.v1.ConsumeRequest;
import tidemill.v1.ConsumeResponse;
import tidemill.v1.ConsumeStreamRequest;
import tidemill.v1.ConsumeStreamResponse;
import tidemill.v1.ConsumeStreamStart;
import tidemill.v1.MessagesGrpc;

/**
 * A stream that is read a limited number of responses ahead. The signal's monitor guards it, and so
 * lets only one thread write to it.
 *
 * @param <Q> its requests
 * @param <R> its responses
 */
final class Feed<Q, R> implements ClientResponseObserver<Q, R> {
  // A ConsumeStream's window limits its records, so this only limits its other responses.
  private static final int AHEAD_WITH_WINDOW = 1024;
  private static final int AHEAD_WITHOUT_WINDOW = 2;

  private final Signal signal;
  private final int ahead;
  private final ArrayDeque<R> responses = new ArrayDeque<>();
  private ClientCallStreamObserver<Q> call;
  private boolean accepted;
  private boolean closed;
  private TidemillException error;

  private Feed(Signal signal, int ahead) {
    this.signal = signal;
    this.ahead = ahead;
  }

  /** Opens a ConsumeStream, which asks for the stored batches that the library can decode. */
  static Feed<ConsumeStreamRequest, ConsumeStreamResponse> stream(
      Stubs stubs, Signal signal, ConsumeStreamStart.Builder start) {
    var feed = new Feed<ConsumeStreamRequest, ConsumeStreamResponse>(signal, AHEAD_WITH_WINDOW);
    MessagesGrpc.newStub(stubs.channel()).consumeStream(feed);
    start.addAllBatchCodecs(StoredBatch.CODECS);
    feed.send(ConsumeStreamRequest.newBuilder().setStart(start).build());
    return feed;
  }

  /** Opens a Consume stream without a group. */
  static Feed<ConsumeRequest, ConsumeResponse> consume(
      Stubs stubs, Signal signal, ConsumeRequest request) {
    var feed = new Feed<ConsumeRequest, ConsumeResponse>(signal, AHEAD_WITHOUT_WINDOW);
    MessagesGrpc.newStub(stubs.channel()).consume(request, feed);
    return feed;
  }

  /** Returns the next response, or null if none has arrived. */
  R poll() {
    synchronized (signal) {
      R response = responses.poll();
      if (response != null && !closed) {
        call.request(1);
      }
      return response;
    }
  }

  /** Returns whether there is a response to poll, or the stream has ended. */
  boolean ready() {
    synchronized (signal) {
      return closed || !responses.isEmpty();
    }
  }

  /** Returns whether the stream has ended, and all its responses are polled. */
  boolean ended() {
    synchronized (signal) {
      return closed && responses.isEmpty();
    }
  }

  /** Returns whether the broker has sent any response. */
  boolean accepted() {
    synchronized (signal) {
      return accepted;
    }
  }

  /** Returns the error with which the stream has ended, or null. */
  TidemillException error() {
    synchronized (signal) {
      return error;
    }
  }

  void send(Q request) {
    synchronized (signal) {
      if (!closed) {
        call.onNext(request);
      }
    }
  }

  void closeSendingSide() {
    synchronized (signal) {
      if (!closed) {
        call.onCompleted();
      }
    }
  }

  void cancel() {
    synchronized (signal) {
      responses.clear();
      if (!closed) {
        end(null);
        call.cancel("the client closed the stream", null);
      }
    }
  }

  @Override
  public void beforeStart(ClientCallStreamObserver<Q> stream) {
    call = stream;
    stream.disableAutoRequestWithInitial(ahead);
  }

  @Override
  public void onNext(R response) {
    synchronized (signal) {
      if (!closed) {
        accepted = true;
        responses.add(response);
        signal.wake();
      }
    }
  }

  @Override
  public void onError(Throwable failure) {
    end(TidemillException.from(failure));
  }

  @Override
  public void onCompleted() {
    end(null);
  }

  private void end(TidemillException failure) {
    synchronized (signal) {
      if (!closed) {
        closed = true;
        error = failure;
        signal.wake();
      }
    }
  }
}
