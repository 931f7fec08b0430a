package dev.tidemill;

import com.google.protobuf.MessageLite;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.function.Function;
import java.util.function.Supplier;
import tidemill.v1.Common;

/** Checks and traces the program's messages, and hands them to the outbox. */
final class Intake {
  private static final int MAX_ATOMIC_RECORDS = 100_000;

  private final Outbox outbox;
  private final Supplier<String> traceparent;
  private final WriteTracer tracer;

  /** A converted message and its future. */
  private record Prepared<T extends MessageLite>(T item, Write write) {}

  Intake(Outbox outbox, Settings settings) {
    this.outbox = outbox;
    traceparent = settings.traceparent;
    tracer = settings.tracer;
  }

  Write publish(String topic, Message message) {
    var destination = new Destination(Checks.notEmpty("topic", topic), false, message.partition);
    message.checkForTopic();
    var prepared = prepare(topic, message, message::toRecord);
    Common.Record record = prepared.item();
    if (message.idempotencyKey == null) {
      outbox.add(destination, record, record.getHeadersCount(), prepared.write());
    } else {
      var request = destination.publishRequest().setIdempotencyKey(message.idempotencyKey);
      outbox.add(destination, request.addRecords(record).build(), List.of(prepared.write()));
    }
    HandlerWrites.add(prepared.write());
    return prepared.write();
  }

  Write send(String queue, Message message) {
    var destination = new Destination(Checks.notEmpty("queue", queue), true, Message.ANY_PARTITION);
    message.checkForQueue();
    var prepared = prepare(queue, message, message::toOutgoing);
    outbox.add(destination, prepared.item(), prepared.item().getHeadersCount(), prepared.write());
    HandlerWrites.add(prepared.write());
    return prepared.write();
  }

  List<Written> publishAtomic(String topic, List<Message> messages) throws InterruptedException {
    Checks.range("number of messages", messages.size(), 1, MAX_ATOMIC_RECORDS);
    int partition = messages.getFirst().partition;
    var destination = new Destination(Checks.notEmpty("topic", topic), false, partition);
    for (Message message : messages) {
      message.checkForTopic();
      Checks.that(message.idempotencyKey == null, "idempotencyKey does not apply to publishAtomic");
      Checks.that(
          message.partition == partition,
          "the messages of publishAtomic must all name the same partition, or none");
    }
    var request = destination.publishRequest().setAtomic(true);
    var writes = new ArrayList<Write>(messages.size());
    for (Message message : messages) {
      var prepared = prepare(topic, message, message::toRecord);
      request.addRecords(prepared.item());
      writes.add(prepared.write());
    }
    writes.forEach(Write::claim);
    outbox.add(destination, request.build(), writes);
    var results = new ArrayList<Written>(writes.size());
    for (Write write : writes) {
      results.add(Futures.get(write));
    }
    return results;
  }

  private <T extends MessageLite> Prepared<T> prepare(
      String destination, Message message, Function<List<Common.Header>, T> convert) {
    if (tracer != null) {
      var headers = new LinkedHashMap<String, String>();
      var write = new Write(outbox.unobserved, tracer.start(destination, headers));
      return new Prepared<>(convert.apply(Message.textHeaders(headers)), write);
    }
    String parent = message.traced() ? null : traceparent.get();
    List<Common.Header> trace =
        parent == null ? List.of() : List.of(Message.textHeader(Message.TRACEPARENT, parent));
    return new Prepared<>(convert.apply(trace), new Write(outbox.unobserved, null));
  }
}
