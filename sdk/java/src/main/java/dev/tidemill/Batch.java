package dev.tidemill;

import com.google.protobuf.ByteString;
import com.google.protobuf.CodedOutputStream;
import com.google.protobuf.MessageLite;
import com.google.protobuf.UnsafeByteOperations;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;

/** The records of one request, which are encoded into one buffer as they are accepted. */
final class Batch {
  // The G1 collector copies smaller arrays in every young collection, which costs a bulk publisher
  // more CPU.
  private static final int SHARED_BYTES = 4 * Destination.MAX_REQUEST_BYTES;

  private final Destination destination;
  private byte[] buffer = new byte[0];
  private CodedOutputStream out;
  private int start;
  private int size;
  private int headers;
  // It becomes 0 when the batch is sealed, because a retry must repeat the same records.
  private int maxRecords;

  /** The position of its first record among all that the lane has accepted. */
  final long first;

  /** Whether it is a part of an invalid request. Such parts are sent in turn. */
  boolean half;

  // The sender's monitor guards these once the batch is sealed.
  List<Pending> records = new ArrayList<>();
  boolean inFlight;

  Batch(Destination destination, long first, int maxRecords) {
    this.destination = destination;
    this.first = first;
    this.maxRecords = maxRecords;
  }

  /** Returns the bytes that a record takes in a request. */
  static int sizeOf(Destination destination, MessageLite item) {
    return CodedOutputStream.computeMessageSize(destination.field(), item);
  }

  /** Returns the next batch. If this one is full, more will follow, so they share a buffer. */
  Batch next(long position) {
    var next = new Batch(destination, position, destination.maxRecords());
    if (maxRecords > 0 && size > Destination.MAX_REQUEST_BYTES / 2) {
      boolean room = buffer.length - start - size >= Destination.MAX_REQUEST_BYTES;
      next.use(room ? buffer : new byte[SHARED_BYTES], room ? start + size : 0);
    }
    return next;
  }

  int size() {
    return size;
  }

  ByteString bytes() {
    return UnsafeByteOperations.unsafeWrap(buffer, start, size);
  }

  boolean fits(int recordSize, int recordHeaders) {
    return records.size() < maxRecords
        && size + recordSize <= Destination.MAX_REQUEST_BYTES
        && headers + recordHeaders <= destination.maxHeaders();
  }

  void add(Pending record, MessageLite item, int recordHeaders) {
    int end = size + record.size;
    if (start + end > buffer.length) {
      int doubled = Math.min(2 * buffer.length, Destination.MAX_REQUEST_BYTES);
      use(Arrays.copyOfRange(buffer, start, start + Math.max(end, doubled)), 0);
    }
    try {
      out.writeMessage(destination.field(), item);
    } catch (IOException outOfSpace) {
      throw new UncheckedIOException(outOfSpace);
    }
    size = end;
    headers += recordHeaders;
    records.add(record);
  }

  void seal() {
    maxRecords = 0;
  }

  /** Removes the first records, which are finished. */
  void dropFirst(int count) {
    Batch rest = slice(count, records.size());
    size = rest.size;
    use(rest.buffer, 0);
    records = rest.records;
  }

  List<Batch> halves() {
    int middle = records.size() / 2;
    List<Batch> halves = List.of(slice(0, middle), slice(middle, records.size()));
    halves.forEach(part -> part.half = true);
    return halves;
  }

  /** Notes the results of an attempt that has a response. */
  void answered(Response response) {
    inFlight = false;
    for (int i = 0; i < records.size(); i++) {
      Pending record = records.get(i);
      if (response.written[i] == null) {
        record.attemptFailed(response.errors[i]);
      } else if (record.open()) {
        record.written = response.written[i];
      }
    }
  }

  void attemptFailed(TidemillException error) {
    inFlight = false;
    records.forEach(record -> record.attemptFailed(error));
  }

  /** Forgets the attempts, because none of them has written anything. */
  void forgetAttempts() {
    for (Pending record : records) {
      if (record.open()) {
        record.error = null;
        record.inDoubt = false;
      }
    }
  }

  /** Continues in an array that has the encoded records at this index. */
  private void use(byte[] array, int index) {
    buffer = array;
    start = index;
    out = CodedOutputStream.newInstance(buffer, start + size, buffer.length - start - size);
  }

  private Batch slice(int from, int to) {
    var part = new Batch(destination, first + from, 0);
    part.records.addAll(records.subList(from, to));
    part.size = part.records.stream().mapToInt(record -> record.size).sum();
    int skip = start + records.subList(0, from).stream().mapToInt(record -> record.size).sum();
    part.buffer = Arrays.copyOfRange(buffer, skip, skip + part.size);
    return part;
  }
}
