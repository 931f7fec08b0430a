package dev.tidemill;

import static java.util.concurrent.TimeUnit.SECONDS;

import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ChannelCredentials;
import io.grpc.ClientCall;
import io.grpc.ConnectivityState;
import io.grpc.ForwardingClientCall.SimpleForwardingClientCall;
import io.grpc.ForwardingClientCallListener.SimpleForwardingClientCallListener;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.grpc.TlsChannelCredentials;
import java.io.File;
import java.io.IOException;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;

/** A channel that adds the token, and moves to the next server when the current one fails. */
final class Connection extends Channel {
  // A record can have 64 MiB if its producer compressed it.
  private static final int MAX_RESPONSE_BYTES = 65 << 20;
  private static final Metadata.Key<String> AUTHORIZATION =
      Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);

  private final Token token;
  private final List<ManagedChannel> channels;
  private final AtomicInteger current = new AtomicInteger();
  private Deadline nextReconnect = Deadline.in(0);

  Connection(Settings settings) throws IOException {
    token = new Token(settings);
    ChannelCredentials credentials = credentials(settings);
    String name = settings.get(Settings.SERVER_NAME);
    channels = settings.servers().stream().map(s -> open(s, credentials, name)).toList();
  }

  @Override
  public <Q, R> ClientCall<Q, R> newCall(MethodDescriptor<Q, R> method, CallOptions options) {
    int index = current.get();
    ManagedChannel channel = channels.get(index);
    if (channel.getState(false) == ConnectivityState.TRANSIENT_FAILURE) {
      reconnect();
    }
    return new SimpleForwardingClientCall<>(channel.newCall(method, options)) {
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
    return channels.get(current.get()).authority();
  }

  void close() {
    channels.forEach(ManagedChannel::shutdownNow);
    try {
      // Brokers should learn of the cancelled streams before the process exits.
      for (ManagedChannel channel : channels) {
        channel.awaitTermination(1, SECONDS);
      }
    } catch (InterruptedException interrupted) {
      Thread.currentThread().interrupt();
    }
  }

  private <R> ClientCall.Listener<R> watch(ClientCall.Listener<R> listener, int index) {
    return new SimpleForwardingClientCallListener<>(listener) {
      @Override
      public void onClose(Status status, Metadata trailers) {
        Status.Code code = status.getCode();
        if (code == Status.Code.UNAVAILABLE || code == Status.Code.DEADLINE_EXCEEDED) {
          current.compareAndSet(index, (index + 1) % channels.size());
        }
        super.onClose(status, trailers);
      }
    };
  }

  /** grpc-java's own backoff grows to two minutes, and it has no setting for that. */
  private synchronized void reconnect() {
    if (nextReconnect.passed()) {
      nextReconnect = Deadline.in(1000);
      channels.forEach(ManagedChannel::resetConnectBackoff);
    }
  }

  private static ManagedChannel open(String server, ChannelCredentials credentials, String name) {
    var builder =
        Grpc.newChannelBuilder(
                "dns:///" + server.replace("[", "%5B").replace("]", "%5D"), credentials)
            .maxInboundMessageSize(MAX_RESPONSE_BYTES)
            .keepAliveTime(10, SECONDS)
            .keepAliveTimeout(10, SECONDS)
            .keepAliveWithoutCalls(true)
            .disableRetry();
    return (name == null ? builder : builder.overrideAuthority(name)).build();
  }

  private static ChannelCredentials credentials(Settings settings) throws IOException {
    String ca = settings.get(Settings.CA_FILE);
    String cert = settings.get(Settings.CERT_FILE);
    String key = settings.get(Settings.KEY_FILE);
    if ((cert == null) != (key == null)) {
      throw new IllegalArgumentException(
          Settings.CERT_FILE + " and " + Settings.KEY_FILE + " must be set together");
    }
    if (!settings.tls()) {
      return InsecureChannelCredentials.create();
    }
    var tls = TlsChannelCredentials.newBuilder();
    if (ca != null) {
      tls.trustManager(new File(ca));
    }
    if (cert != null) {
      tls.keyManager(new File(cert), new File(key));
    }
    return tls.build();
  }
}
