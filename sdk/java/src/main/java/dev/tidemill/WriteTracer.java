package dev.tidemill;

import java.util.Map;
import java.util.function.BiConsumer;

/** Traces the records that a client writes. {@code dev.tidemill.opentelemetry.Tracing} is one. */
@FunctionalInterface
public interface WriteTracer {
  /**
   * Starts to trace one record, on the thread that publishes it.
   *
   * @param destination the topic or queue
   * @param headers takes the trace's headers, for {@link Message#withTrace}
   * @return a quick callback for the result: where the record is stored, or else the failure
   */
  BiConsumer<Written, Throwable> start(String destination, Map<String, String> headers);
}
