package dev.tidemill;

import com.google.protobuf.ByteString;
import com.google.protobuf.CodedInputStream;
import com.google.protobuf.UnsafeByteOperations;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.List;
import java.util.zip.GZIPInputStream;
import tidemill.v1.Common;
import tidemill.v1.ConsumerOuterClass.FetchedBatch;

/**
 * Decodes a record batch (docs/formats/record-batch.md), one record at a time. It decompresses only
 * as far as it has read, so that many partitions can each be in the middle of a batch.
 */
final class StoredBatch {
  static final List<Common.Compression> CODECS =
      List.of(Common.Compression.COMPRESSION_NONE, Common.Compression.COMPRESSION_GZIP);

  private static final int LENGTH_AT = 8;
  private static final int LENGTH_END = 12;
  private static final int MAGIC_AT = 16;
  private static final int ATTRIBUTES_AT = 21;
  private static final int BASE_TIMESTAMP_AT = 27;
  private static final int MAX_TIMESTAMP_AT = 35;
  private static final int COUNT_AT = 57;
  private static final int HEADER_BYTES = 61;
  private static final int CODEC_BITS = 7;
  private static final int APPEND_TIME_BIT = 8;
  private static final int MAX_DECOMPRESSED_BYTES = 64 << 20;
  private static final int INFLATER_BUFFER_BYTES = 4096;

  private final TopicPartition source;
  private final long baseOffset;
  private final boolean appendTime;
  private final long timestampMs;
  private final int batchEnd;
  private int left;
  // Both are null without compression.
  private InputStream gzip;
  private CodedInputStream inflated;
  // The whole batch, or the current record of a compressed one.
  private byte[] bytes;
  private int position = HEADER_BYTES;
  private int limit;

  StoredBatch(TopicPartition source, FetchedBatch fetched) {
    this.source = source;
    baseOffset = fetched.getBaseOffset();
    bytes = fetched.getBatch().toByteArray();
    batchEnd = bytes.length;
    require(batchEnd >= HEADER_BYTES, "it is shorter than its header");
    var header = ByteBuffer.wrap(bytes);
    require(header.getInt(LENGTH_AT) == batchEnd - LENGTH_END, "its length is wrong");
    require(header.get(MAGIC_AT) == 2, "its magic is not 2");
    int attributes = header.getShort(ATTRIBUTES_AT);
    appendTime = (attributes & APPEND_TIME_BIT) != 0;
    timestampMs = header.getLong(appendTime ? MAX_TIMESTAMP_AT : BASE_TIMESTAMP_AT);
    left = header.getInt(COUNT_AT);
    require(left >= 0, "its record count is negative");
    int codec = attributes & CODEC_BITS;
    if (left > 0 && codec != Common.Compression.COMPRESSION_NONE_VALUE) {
      require(codec == Common.Compression.COMPRESSION_GZIP_VALUE, "its codec is not none or gzip");
      openGzip();
    }
  }

  /** Returns the next record, or null after the last one. */
  Received next() {
    if (left == 0) {
      return null;
    }
    left--;
    if (inflated == null) {
      limit = batchEnd;
      int length = length(0);
      limit = position + length;
    } else {
      inflateRecord();
    }
    // The record's attributes matter only to queues.
    position++;
    long timestampDelta = varint();
    long offsetDelta = varint();
    require(offsetDelta >= 0 && offsetDelta <= Integer.MAX_VALUE, "an offset is out of range");
    ByteString key = field(-1);
    ByteString value = field(-1);
    List<Common.Header> headers = headers();
    require(position == limit, "a record has extra bytes");
    require(left > 0 || gzip != null || position == batchEnd, "it has bytes after its records");
    long time = appendTime ? timestampMs : timestampMs + timestampDelta;
    return new Received(source, baseOffset + offsetDelta, time, key, value, headers);
  }

  /** Frees the decompressor's native memory. */
  void close() {
    if (gzip != null) {
      try {
        gzip.close();
      } catch (IOException failure) {
        throw invalid(failure.toString());
      }
    }
  }

  private void openGzip() {
    var compressed = new ByteArrayInputStream(bytes, HEADER_BYTES, batchEnd - HEADER_BYTES);
    try {
      gzip = new GZIPInputStream(compressed, INFLATER_BUFFER_BYTES);
    } catch (IOException failure) {
      throw invalid(failure.toString());
    }
    inflated = CodedInputStream.newInstance(gzip);
  }

  private void inflateRecord() {
    try {
      int length = inflated.readSInt32();
      require(
          length >= 0 && length <= MAX_DECOMPRESSED_BYTES - inflated.getTotalBytesRead(),
          "a length is negative, or it has over 64 MiB when decompressed");
      bytes = inflated.readRawBytes(length);
      require(left > 0 || inflated.isAtEnd(), "it has bytes after its records");
    } catch (IOException failure) {
      throw invalid(failure.toString());
    }
    position = 0;
    limit = bytes.length;
  }

  private List<Common.Header> headers() {
    int count = length(0);
    if (count == 0) {
      return List.of();
    }
    var headers = new ArrayList<Common.Header>();
    for (int i = 0; i < count; i++) {
      var header = Common.Header.newBuilder().setKey(field(0).toStringUtf8());
      ByteString value = field(-1);
      headers.add((value == null ? header : header.setValue(value)).build());
    }
    return headers;
  }

  /** Reads a length and that many bytes. If the minimum allows it, -1 means null. */
  private ByteString field(int minLength) {
    int length = length(minLength);
    if (length < 0) {
      return null;
    }
    position += length;
    return UnsafeByteOperations.unsafeWrap(bytes, position - length, length);
  }

  private int length(int min) {
    long length = varint();
    require(length >= min && length <= limit - position, "a length is out of range");
    return (int) length;
  }

  private long varint() {
    long zigzag = 0;
    for (int shift = 0; shift < Long.SIZE && position < limit; shift += 7) {
      byte next = bytes[position++];
      zigzag |= (long) (next & 0x7f) << shift;
      if (next >= 0) {
        return zigzag >>> 1 ^ -(zigzag & 1);
      }
    }
    throw invalid("a number does not end");
  }

  private void require(boolean valid, String defect) {
    if (!valid) {
      throw invalid(defect);
    }
  }

  private TidemillException invalid(String defect) {
    String text = "invalid batch at offset " + baseOffset + " of " + source + ": " + defect;
    return TidemillException.local("INVALID_BATCH", false, text);
  }
}
