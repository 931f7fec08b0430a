package example;

import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.ManagedChannel;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import java.nio.channels.ClosedChannelException;

/** What the examples share: the channel, and the rule for retries. */
final class Connect {
  // gRPC's default of 4 MiB is too small: a record can have 8 MiB, or 64 MiB if its producer compressed it.
  private static final int MAX_RESPONSE_BYTES = 65 << 20;

  private Connect() {}

  /** Returns a plaintext channel to a broker. It connects at the first request. */
  static ManagedChannel to(String server) {
    return Grpc.newChannelBuilder(server, InsecureChannelCredentials.create())
        .maxInboundMessageSize(MAX_RESPONSE_BYTES)
        .build();
  }

  /** Returns whether the broker was unavailable, and prints the error if so. */
  static boolean retryable(StatusRuntimeException error) {
    // grpc-java reports a write to a connection that has just closed as UNKNOWN.
    boolean closed = error.getCause() instanceof ClosedChannelException;
    if (error.getStatus().getCode() != Status.Code.UNAVAILABLE && !closed) return false;
    System.err.println("retrying: " + (error.getCause() == null ? error.getMessage() : error.getCause()));
    return true;
  }
}
