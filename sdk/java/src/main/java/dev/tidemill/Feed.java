package dev.tidemill;

import io.grpc.stub.ClientCallStreamObserver;
import io.grpc.stub.ClientResponseObserver;
import java.util.ArrayDeque;
import tidemill.v1.ConsumeStreamRequest;
import tidemill.v1.ConsumeStreamResponse;
import tidemill.v1.ConsumeStreamStart;
import tidemill.v1.MessagesGrpc;

/**
 * A ConsumeStream that is read a limited number of responses ahead. The signal's monitor guards it,
 * and so lets only one thread write to it.
 */
final class Feed implements ClientResponseObserver<ConsumeStreamRequest, ConsumeStreamResponse> {
  // The stream's window limits its records, so this only limits its other responses.
  private static final int AHEAD = 1024;
  // The window does not limit outputs, because they can be much larger than their inputs.
  private static final long MAX_UNSENT_BYTES = 16 << 20;

  private final Signal signal;
  private final ArrayDeque<ConsumeStreamResponse> responses = new ArrayDeque<>();
  private ClientCallStreamObserver<ConsumeStreamRequest> call;
  private boolean sending = true;
  // What was sent since the transport was last ready for more.
  private long unsentBytes;
  private boolean closed;
  private boolean completed;
  private TidemillException error;

  private Feed(Signal signal) {
    this.signal = signal;
  }

  /** Opens a stream, which asks for the stored batches that the library can decode. */
  static Feed open(Stubs stubs, Signal signal, ConsumeStreamStart.Builder start) {
    var feed = new Feed(signal);
    MessagesGrpc.newStub(stubs.channel()).consumeStream(feed);
    start.addAllBatchCodecs(StoredBatch.CODECS);
    feed.send(ConsumeStreamRequest.newBuilder().setStart(start).build());
    return feed;
  }

  /** Returns the next response, or null if none has arrived. */
  ConsumeStreamResponse poll() {
    synchronized (signal) {
      ConsumeStreamResponse response = responses.poll();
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

  /** Returns the error with which the stream has ended, or null. */
  TidemillException error() {
    synchronized (signal) {
      return error;
    }
  }

  void send(ConsumeStreamRequest request) {
    synchronized (signal) {
      if (sending && !closed) {
        unsentBytes = (call.isReady() ? 0 : unsentBytes) + request.getSerializedSize();
        call.onNext(request);
      }
    }
  }

  /** Returns whether too many requests wait for the transport. The signal wakes when that ends. */
  boolean congested() {
    synchronized (signal) {
      return unsentBytes > MAX_UNSENT_BYTES && sending && !closed && !call.isReady();
    }
  }

  /** Returns whether the broker has ended the stream with OK, unless it was cancelled before. */
  boolean completed() {
    synchronized (signal) {
      return completed;
    }
  }

  void closeSendingSide() {
    synchronized (signal) {
      sending = false;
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
  public void beforeStart(ClientCallStreamObserver<ConsumeStreamRequest> stream) {
    call = stream;
    stream.disableAutoRequestWithInitial(AHEAD);
    stream.setOnReadyHandler(signal::wake);
  }

  @Override
  public void onNext(ConsumeStreamResponse response) {
    synchronized (signal) {
      if (!closed) {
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
    synchronized (signal) {
      completed = !closed;
      end(null);
    }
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
