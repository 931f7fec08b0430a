package dev.tidemill;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import io.grpc.Channel;
import tidemill.v1.AdminGrpc;
import tidemill.v1.MessagesGrpc;
import tidemill.v1.QueuesGrpc;

/** Makes stubs for one request each, with its deadline. */
record Stubs(Channel channel) {
  // A broker retries a request for at most 30 seconds.
  static final long TIMEOUT_MS = 35_000;

  MessagesGrpc.MessagesBlockingStub messages(long timeoutMs) {
    return MessagesGrpc.newBlockingStub(channel).withDeadlineAfter(timeoutMs, MILLISECONDS);
  }

  QueuesGrpc.QueuesBlockingStub queues(long timeoutMs) {
    return QueuesGrpc.newBlockingStub(channel).withDeadlineAfter(timeoutMs, MILLISECONDS);
  }

  MessagesGrpc.MessagesStub asyncMessages(long timeoutMs) {
    return MessagesGrpc.newStub(channel).withDeadlineAfter(timeoutMs, MILLISECONDS);
  }

  QueuesGrpc.QueuesStub asyncQueues(long timeoutMs) {
    return QueuesGrpc.newStub(channel).withDeadlineAfter(timeoutMs, MILLISECONDS);
  }

  AdminGrpc.AdminBlockingStub admin() {
    return AdminGrpc.newBlockingStub(channel).withDeadlineAfter(TIMEOUT_MS, MILLISECONDS);
  }
}
