package example;

import io.grpc.Context;
import io.grpc.StatusRuntimeException;
import java.util.function.Consumer;
import tidemill.v1.CommitRequest;
import tidemill.v1.ConsumeRequest;
import tidemill.v1.ConsumedRecord;
import tidemill.v1.MessagesGrpc;
import tidemill.v1.MessagesGrpc.MessagesBlockingStub;

/** Prints a topic's records as key:value lines, as a member of a group. */
public final class Consume {
  // begin
  static void consume(MessagesBlockingStub stub, ConsumeRequest request, Consumer<ConsumedRecord> handle)
      throws Exception {
    while (true) {
      // Closing the context cancels the stream, which leaves the group.
      try (var context = Context.current().withCancellation()) {
        context.call(() -> stub.consume(request)).forEachRemaining(response -> {
          response.getRecordsList().forEach(handle);
          stub.commit(CommitRequest.newBuilder().setToken(response.getToken()).build());
        });
      } catch (StatusRuntimeException error) {
        if (!Connect.retryable(error)) throw error;
      }
      Thread.sleep(1000);
    }
  }
  // end

  static void print(ConsumedRecord record) {
    System.out.print(record.getKey().toStringUtf8() + ":" + record.getValue().toStringUtf8() + "\n");
    if (System.out.checkError()) throw new IllegalStateException("cannot write to standard output");
  }

  public static void main(String[] args) throws Exception {
    if (args.length != 3) throw new IllegalArgumentException("usage: Consume SERVER TOPIC GROUP");
    var channel = Connect.to(args[0]);
    try {
      var request = ConsumeRequest.newBuilder().addTopics(args[1]).setGroup(args[2]).build();
      consume(MessagesGrpc.newBlockingStub(channel), request, Consume::print);
    } finally {
      channel.shutdownNow();
    }
  }
}
