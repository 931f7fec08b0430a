package dev.tidemill;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ForwardingClientCall.SimpleForwardingClientCall;
import io.grpc.ForwardingClientCallListener.SimpleForwardingClientCallListener;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.io.IOException;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;

/** A channel that adds the token, and moves to the next server when the current one fails. */
final class Connection extends Channel {
  private static final Metadata.Key<String> AUTHORIZATION =
      Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);

  private final Token token;
  private final Rotation rotation;
  private final List<Link> links;
  private final AtomicInteger current = new AtomicInteger();

  Connection(Settings settings) throws IOException {
    token = new Token(settings);
    rotation = new Rotation(settings, Rotation.GRACE_MS);
    var files = new TlsFiles(settings);
    var proxies = new Proxies(settings);
    String name = settings.get(Settings.SERVER_NAME);
    links = settings.servers().stream().map(s -> new Link(s, name, files, proxies)).toList();
  }

  @Override
  public <Q, R> ClientCall<Q, R> newCall(MethodDescriptor<Q, R> method, CallOptions options) {
    int index = current.get();
    return new SimpleForwardingClientCall<>(links.get(index).channel().newCall(method, options)) {
      @Override
      public void start(Listener<R> listener, Metadata headers) {
        String bearer = token.current();
        if (bearer != null) {
          headers.put(AUTHORIZATION, "Bearer " + bearer);
        }
        super.start(watch(listener, index), headers);
      }
    };
  }

  @Override
  public String authority() {
    return links.get(current.get()).authority();
  }

  /** Cancels all calls, and refuses further ones. */
  List<ManagedChannel> shutDown() {
    return links.stream().flatMap(link -> link.close().stream()).toList();
  }

  void close(Deadline limit) {
    try {
      // Brokers should learn of the cancelled streams before the process exits.
      for (ManagedChannel channel : shutDown()) {
        channel.awaitTermination(limit.remainingMillis(), MILLISECONDS);
      }
    } catch (InterruptedException interrupted) {
      Thread.currentThread().interrupt();
    }
  }

  private <R> ClientCall.Listener<R> watch(ClientCall.Listener<R> listener, int index) {
    return new SimpleForwardingClientCallListener<>(listener) {
      @Override
      public void onMessage(R message) {
        rotation.accepted();
        super.onMessage(message);
      }

      @Override
      public void onClose(Status status, Metadata trailers) {
        Status.Code code = status.getCode();
        if (code == Status.Code.UNAVAILABLE || code == Status.Code.DEADLINE_EXCEEDED) {
          current.compareAndSet(index, (index + 1) % links.size());
        } else if (code == Status.Code.UNAUTHENTICATED) {
          links.get(index).refused();
        }
        super.onClose(rotation.ended(status, trailers), trailers);
      }
    };
  }
}
