package example;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MINUTES;

import com.google.protobuf.ByteString;
import io.grpc.StatusRuntimeException;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.IntStream;
import tidemill.v1.Common.Record;
import tidemill.v1.MessagesGrpc;
import tidemill.v1.MessagesGrpc.MessagesBlockingStub;
import tidemill.v1.PublishRequest;

/** Publishes key:value lines from standard input as they arrive. */
public final class Publish {
  // begin
  static void publish(MessagesBlockingStub stub, String topic, List<Record> records) throws Exception {
    for (stub = stub.withDeadlineAfter(2, MINUTES); ; Thread.sleep(1000)) {
      try {
        var request = PublishRequest.newBuilder().setTopic(topic).addAllRecords(records).build();
        var response = stub.publish(request);
        if (response.getFailed() == 0) return;
        // Resend only the records that failed.
        var failed = IntStream.range(0, records.size()).filter(i -> response.getResults(i).hasError());
        records = failed.mapToObj(request::getRecords).toList();
      } catch (StatusRuntimeException error) {
        if (!Connect.retryable(error)) throw error;
      }
    }
  }
  // end

  static Record parse(String line) {
    String[] parts = line.split(":", 2);
    if (parts.length != 2) throw new IllegalArgumentException("expected key:value, got " + line);
    return Record.newBuilder()
        .setKey(ByteString.copyFromUtf8(parts[0]))
        .setValue(ByteString.copyFromUtf8(parts[1]))
        .build();
  }

  public static void main(String[] args) throws Exception {
    if (args.length != 2) throw new IllegalArgumentException("usage: Publish SERVER TOPIC");
    var channel = Connect.to(args[0]);
    try (var lines = new BufferedReader(new InputStreamReader(System.in, UTF_8))) {
      var stub = MessagesGrpc.newBlockingStub(channel);
      var records = new ArrayList<Record>();
      int bytes = 0;
      for (String line = lines.readLine(); line != null; line = lines.readLine()) {
        var record = parse(line);
        records.add(record);
        bytes += record.getSerializedSize();
        // A request can have 16 MiB, and the next record up to 8 MiB.
        if (records.size() == 100 || bytes > 1 << 20 || !lines.ready()) {
          publish(stub, args[1], records);
          records.clear();
          bytes = 0;
        }
      }
      if (!records.isEmpty()) publish(stub, args[1], records);
    } finally {
      channel.shutdownNow();
    }
  }
}
