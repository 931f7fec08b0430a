package dev.tidemill;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.protobuf.ByteString;
import java.util.List;
import java.util.Set;
import tidemill.v1.Common;

/** What a topic's record and a queue's message have in common when a handler receives them. */
public abstract sealed class Delivery permits Received, Job {
  private static final Set<String> TRACE = Set.of(Message.TRACEPARENT, "tracestate", "baggage");

  final ByteString key;
  final ByteString value;
  final List<Common.Header> headers;

  Delivery(ByteString key, ByteString value, List<Common.Header> headers) {
    this.key = key;
    this.value = value;
    this.headers = headers;
  }

  /** Returns a copy of the key, or null if there is none. */
  public byte[] key() {
    return key == null ? null : key.toByteArray();
  }

  /** Returns the key decoded as UTF-8, or null if there is none. */
  public String keyText() {
    return key == null ? null : key.toStringUtf8();
  }

  /** Returns a copy of the value, or null for a tombstone. */
  public byte[] value() {
    return value == null ? null : value.toByteArray();
  }

  /** Returns the value decoded as UTF-8, or null for a tombstone. */
  public String text() {
    return value == null ? null : value.toStringUtf8();
  }

  /** Returns the value of the last header with this name, or null if there is none. */
  public byte[] header(String name) {
    for (int i = headers.size() - 1; i >= 0; i--) {
      Common.Header header = headers.get(i);
      if (header.getKey().equals(name)) {
        return header.hasValue() ? header.getValue().toByteArray() : null;
      }
    }
    return null;
  }

  /** Returns the W3C trace context that the producer gave it, or null if there is none. */
  public String traceparent() {
    byte[] header = header(Message.TRACEPARENT);
    return header == null ? null : new String(header, UTF_8);
  }

  /** Returns its headers of W3C's trace context and baggage. */
  List<Common.Header> traceHeaders() {
    return headers.isEmpty()
        ? List.of()
        : headers.stream().filter(header -> TRACE.contains(header.getKey())).toList();
  }
}
