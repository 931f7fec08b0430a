package dev.tidemill;

import com.google.protobuf.CodedOutputStream;
import com.google.protobuf.UnsafeByteOperations;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import tidemill.v1.Common;
import tidemill.v1.GivenUpInput;
import tidemill.v1.OutputList;
import tidemill.v1.PartitionUpdate;

/**
 * The unsent outputs and dead letters of one assignment of a transformation. The assignment's turn
 * owns the staged ones, and the assignment's monitor guards those that are kept.
 */
final class Outputs {
  /** The most outputs of one call. */
  static final int MAX_RECORDS = 100_000;

  private static final int MAX_CALL_BYTES = 15 << 20;
  private static final int MAX_CALL_WIRE_BYTES = (16 << 20) - (16 << 10);
  private static final int GATHERED_BYTES = 1 << 20;
  // Upper bounds for a record's source, and for the fields of a list apart from its topic's name.
  private static final int SOURCE_BYTES = 10;
  private static final int LIST_BYTES = 24;

  private final List<Staged> staged = new ArrayList<>();
  private final List<Part> parts = new ArrayList<>();
  // These two are upper bounds for the size in a request.
  private long stagedBytes;
  private volatile long keptBytes;

  private record Staged(Destination destination, Common.Record record, int size) {}

  /** Converts the result of a call. Nothing of it is sent unless {@link #keepStaged} follows. */
  void stage(Received input, List<Transformation.Output> outputs) {
    staged.clear();
    stagedBytes = 0;
    Objects.requireNonNull(outputs, "the transformation returned null instead of a list");
    List<Common.Header> trace = input.traceHeaders();
    long recordBytes = 0;
    for (Transformation.Output output : outputs) {
      Message message = output.message();
      message.checkForTopic();
      Checks.that(message.idempotencyKey == null, "idempotencyKey does not apply to transform");
      var to = new Destination(Checks.notEmpty("topic", output.topic()), false, message.partition);
      Common.Record record = message.toRecord(trace);
      int size = Batch.sizeOf(to, record);
      recordBytes += size;
      stagedBytes += size + SOURCE_BYTES;
      if (staged.isEmpty() || !staged.getLast().destination().equals(to)) {
        stagedBytes += to.name().length() + LIST_BYTES;
      }
      if (recordBytes > MAX_CALL_BYTES
          || stagedBytes > MAX_CALL_WIRE_BYTES
          || staged.size() == MAX_RECORDS) {
        String text = "the outputs of one record exceed 15 MiB or 100,000 records";
        throw TidemillException.local("MESSAGE_TOO_LARGE", false, text);
      }
      staged.add(new Staged(to, record, size));
    }
  }

  /** Keeps the staged outputs, which were made from the record at this position. */
  void keepStaged(long position) {
    if (!staged.isEmpty()) {
      Part part = partFor(position, stagedBytes);
      for (Staged output : staged) {
        part.listFor(output.destination()).add(output, position);
      }
      staged.clear();
    }
  }

  void keep(GivenUpInput letter) {
    partFor(letter.getOffset(), letter.getSerializedSize() + SOURCE_BYTES).letters.add(letter);
  }

  /** Returns whether enough has gathered to be sent at once. It needs no monitor. */
  boolean full() {
    return keptBytes >= GATHERED_BYTES;
  }

  /** Removes everything, and returns it in updates that each fit a request. */
  List<PartitionUpdate.Builder> take() {
    List<PartitionUpdate.Builder> updates = parts.stream().map(Part::toUpdate).toList();
    clear();
    return updates;
  }

  void clear() {
    parts.clear();
    keptBytes = 0;
  }

  private Part partFor(long position, long bytes) {
    Part part = parts.isEmpty() ? null : parts.getLast();
    if (part == null || part.bytes + bytes > Updates.REQUEST_BYTES) {
      part = new Part();
      parts.add(part);
    }
    part.bytes += bytes;
    part.processed = position + 1;
    keptBytes += bytes;
    return part;
  }

  /** All that was made from some consecutive inputs. */
  private static final class Part {
    final List<Encoded> lists = new ArrayList<>();
    final Map<String, Encoded> lastOfTopic = new HashMap<>();
    final List<GivenUpInput> letters = new ArrayList<>();
    long bytes;
    long processed;

    /** Only a topic's last list can be continued, so that its records keep their order. */
    Encoded listFor(Destination destination) {
      Encoded list = lastOfTopic.get(destination.name());
      if (list == null || list.partition != destination.partition()) {
        list = new Encoded(destination);
        lists.add(list);
        lastOfTopic.put(destination.name(), list);
      }
      return list;
    }

    PartitionUpdate.Builder toUpdate() {
      var update = PartitionUpdate.newBuilder().setProcessed(processed).addAllDeadLetters(letters);
      lists.forEach(list -> update.addOutputs(list.build()));
      return update;
    }
  }

  /** The records for one destination, as an encoded RecordList. */
  private static final class Encoded {
    private final OutputList.Builder list = OutputList.newBuilder();
    private final int partition;
    private byte[] buffer = new byte[0];
    private CodedOutputStream out;
    private int size;

    Encoded(Destination destination) {
      list.setTopic(destination.name());
      partition = destination.partition();
      if (partition != Message.ANY_PARTITION) {
        list.setPartition(partition);
      }
    }

    void add(Staged output, long source) {
      if (size + output.size() > buffer.length) {
        buffer = Arrays.copyOf(buffer, Math.max(size + output.size(), 2 * buffer.length));
        out = CodedOutputStream.newInstance(buffer, size, buffer.length - size);
      }
      try {
        out.writeMessage(output.destination().field(), output.record());
      } catch (IOException outOfSpace) {
        throw new UncheckedIOException(outOfSpace);
      }
      size += output.size();
      list.addSources(source);
    }

    OutputList build() {
      return list.setRecords(UnsafeByteOperations.unsafeWrap(buffer, 0, size)).build();
    }
  }
}
