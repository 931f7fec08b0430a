package dev.tidemill;

import static java.util.concurrent.TimeUnit.SECONDS;

import io.grpc.ChannelCredentials;
import io.grpc.ConnectivityState;
import io.grpc.Grpc;
import io.grpc.ManagedChannel;
import io.grpc.ProxiedSocketAddress;
import io.grpc.ProxyDetector;
import io.grpc.StatusRuntimeException;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.SocketAddress;
import java.util.ArrayList;
import java.util.List;
import tidemill.v1.DescribeQueueRequest;

/** The channel to one server. Each new connection gets the current TLS files and its own route. */
final class Link {
  // A record can have 64 MiB if its producer compressed it.
  private static final int MAX_RESPONSE_BYTES = 65 << 20;
  private static final long DIRECT_MS = 5000;
  private static final long RECONNECT_MS = 1000;
  private static final long WARNING_INTERVAL_MS = 60_000;

  private final String server;
  private final String serverName;
  private final TlsFiles files;
  private final Proxies proxies;
  private final Signal closed = new Signal();
  // Channels with outdated credentials, whose calls may still run.
  private final List<ManagedChannel> replaced = new ArrayList<>();
  private ChannelCredentials credentials;
  private ManagedChannel channel;
  private Deadline nextReconnect = Deadline.in(0);
  private volatile Deadline nextWarning = Deadline.in(0);
  private volatile boolean hasProxy;
  private volatile boolean refused;

  Link(String server, String serverName, TlsFiles files, Proxies proxies) {
    this.server = server;
    this.serverName = serverName;
    this.files = files;
    this.proxies = proxies;
    credentials = files.last();
    channel = open(credentials, this::route);
  }

  /** Returns the channel for a call, which connects if it has to. */
  synchronized ManagedChannel channel() {
    ConnectivityState state = channel.getState(false);
    if (closed.stopped() || state == ConnectivityState.READY && !refused) {
      return channel;
    }
    refused = false;
    ChannelCredentials current = files.reload();
    if (current != credentials) {
      replace(current);
    } else if (state == ConnectivityState.IDLE && hasProxy) {
      reconnect();
    } else if (state == ConnectivityState.TRANSIENT_FAILURE && nextReconnect.passed()) {
      nextReconnect = Deadline.in(RECONNECT_MS);
      reconnect();
    }
    return channel;
  }

  /** Notes a refused credential. If the certificate has changed, it needs a new connection. */
  void refused() {
    refused = true;
  }

  synchronized String authority() {
    return channel.authority();
  }

  /** Cancels all calls, and returns the channels that are terminating. */
  synchronized List<ManagedChannel> close() {
    closed.stop();
    var all = new ArrayList<>(replaced);
    all.add(channel);
    all.forEach(ManagedChannel::shutdownNow);
    return all;
  }

  private void replace(ChannelCredentials current) {
    ManagedChannel old = channel;
    channel = open(current, this::route);
    credentials = current;
    replaced.removeIf(ManagedChannel::isTerminated);
    replaced.add(old.shutdown());
  }

  private void reconnect() {
    if (hasProxy) {
      // Otherwise the channel would keep its last route for 30 seconds.
      channel.enterIdle();
    } else {
      // grpc-java's own backoff grows to two minutes, and it has no setting for that.
      channel.resetConnectBackoff();
    }
  }

  /** Returns the proxy for the next connection, or null. Calls wait while gRPC runs this. */
  private ProxiedSocketAddress route(SocketAddress target) throws IOException {
    Proxies.Choice proxy = proxies.choose((InetSocketAddress) target);
    hasProxy = proxy != null;
    String failure = proxy == null ? null : tryDirectly();
    if (failure == null || closed.stopped()) {
      return null;
    }
    if (nextWarning.passed()) {
      nextWarning = Deadline.in(WARNING_INTERVAL_MS);
      Log.warn(
          "trying the proxy "
              + proxy
              + ", because connecting to "
              + server
              + " failed: "
              + failure);
    }
    return proxy.to((InetSocketAddress) target);
  }

  /**
   * Returns why a direct connection fails, or null if it works. It includes the handshakes, because
   * some firewalls accept every connection and then drop it.
   */
  private String tryDirectly() {
    ManagedChannel probe = open(files.last(), target -> null);
    try {
      Deadline limit = Deadline.in(DIRECT_MS);
      while (!limit.passed() && !closed.stopped()) {
        ConnectivityState state = probe.getState(true);
        if (state == ConnectivityState.READY) {
          return null;
        } else if (state == ConnectivityState.TRANSIENT_FAILURE) {
          // Only a call tells why the channel has failed. It fails at once.
          new Stubs(probe)
              .queues(RECONNECT_MS)
              .describeQueue(DescribeQueueRequest.getDefaultInstance());
        }
        probe.notifyWhenStateChanged(state, closed::wake);
        closed.await(
            limit.remainingMillis() + 1, () -> closed.stopped() || probe.getState(false) != state);
      }
      return "no connection within 5 seconds";
    } catch (StatusRuntimeException failure) {
      return TidemillException.from(failure).getMessage();
    } finally {
      probe.shutdownNow();
    }
  }

  private ManagedChannel open(ChannelCredentials with, ProxyDetector route) {
    // gRPC itself repeats only a call that no broker has seen, such as one that meets a renewal.
    var builder =
        Grpc.newChannelBuilder("dns:///" + server.replace("[", "%5B").replace("]", "%5D"), with)
            .proxyDetector(route)
            .maxInboundMessageSize(MAX_RESPONSE_BYTES)
            .keepAliveTime(10, SECONDS)
            .keepAliveTimeout(10, SECONDS)
            .keepAliveWithoutCalls(true)
            .disableServiceConfigLookUp();
    return (serverName == null ? builder : builder.overrideAuthority(serverName)).build();
  }
}
