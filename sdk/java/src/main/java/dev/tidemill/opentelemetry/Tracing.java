package dev.tidemill.opentelemetry;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.tidemill.Delivery;
import dev.tidemill.Handler;
import dev.tidemill.Job;
import dev.tidemill.Received;
import dev.tidemill.Transformation;
import dev.tidemill.Transformation.Output;
import dev.tidemill.WriteTracer;
import dev.tidemill.Written;
import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.baggage.propagation.W3CBaggagePropagator;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanBuilder;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.api.trace.Tracer;
import io.opentelemetry.api.trace.propagation.W3CTraceContextPropagator;
import io.opentelemetry.context.Context;
import io.opentelemetry.context.Scope;
import io.opentelemetry.context.propagation.TextMapGetter;
import io.opentelemetry.context.propagation.TextMapPropagator;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.function.BiConsumer;
import tidemill.v1.Common;

/**
 * Continues traces through topics and queues, in the headers of their records. Pass it to {@code
 * Settings.tracer}, and wrap the handlers with its methods.
 */
public final class Tracing implements WriteTracer {
  private static final W3CTraceContextPropagator W3C = W3CTraceContextPropagator.getInstance();
  private static final Headers HEADERS = new Headers();
  private static final String PARTITION = "messaging.destination.partition.id";

  private final Tracer tracer;
  private final TextMapPropagator propagator;

  /**
   * Takes the instance that records the spans. Its propagator writes and reads the headers. If it
   * has none, they are W3C's trace context and baggage.
   */
  public Tracing(OpenTelemetry openTelemetry) {
    tracer = openTelemetry.getTracer("dev.tidemill");
    TextMapPropagator own = openTelemetry.getPropagators().getTextMapPropagator();
    propagator =
        own.fields().isEmpty()
            ? TextMapPropagator.composite(W3C, W3CBaggagePropagator.getInstance())
            : own;
  }

  /** Returns the current span's context, or null. It suits {@code Settings.traceparent}. */
  public static String traceparent() {
    var headers = new HashMap<String, String>();
    W3C.inject(Context.current(), headers, HashMap::put);
    return headers.get("traceparent");
  }

  /** Starts a producer span in the current context, which ends with the record's result. */
  @Override
  public BiConsumer<Written, Throwable> start(String destination, Map<String, String> headers) {
    Span span = operation("send", destination).setSpanKind(SpanKind.PRODUCER).startSpan();
    propagator.inject(Context.current().with(span), headers, Map::put);
    return (written, failure) -> {
      if (failure != null) {
        span.recordException(failure).setStatus(StatusCode.ERROR);
      } else {
        span.setAttribute(PARTITION, Integer.toString(written.partition()));
      }
      span.end();
    };
  }

  /** Runs each call in a consumer span, whose parent is the span that published the record. */
  public Handler<Received> records(Handler<Received> handler) {
    return record -> run(forRecord(record), contextOf(record), call(handler, record));
  }

  /** Runs each call as {@link #records} does. Its outputs carry that span. */
  public Transformation transformation(Transformation function) {
    return record ->
        run(forRecord(record), contextOf(record), () -> traced(function.apply(record)));
  }

  /** Runs each call in a consumer span that starts a trace, with links to the records' spans. */
  public Handler<List<Received>> lists(Handler<List<Received>> handler) {
    return records -> {
      SpanBuilder span = inPartition(records.get(0));
      // The builder ignores the invalid context of a record without a trace.
      records.stream()
          .map(record -> Span.fromContext(contextOf(record)).getSpanContext())
          .distinct()
          .forEach(span::addLink);
      span.setAttribute("messaging.batch.message_count", records.size());
      run(span, Context.root(), call(handler, records));
    };
  }

  /** Runs each call in a consumer span, whose parent is the span that sent the queue's message. */
  public Handler<Job> jobs(String queue, Handler<Job> handler) {
    return job -> {
      SpanBuilder span = process(queue).setAttribute("messaging.message.id", job.id());
      run(span, contextOf(job), call(handler, job));
    };
  }

  private SpanBuilder operation(String name, String destination) {
    return tracer
        .spanBuilder(name + " " + destination)
        .setAttribute("messaging.system", "tidemill")
        .setAttribute("messaging.operation.name", name)
        .setAttribute("messaging.operation.type", name)
        .setAttribute("messaging.destination.name", destination);
  }

  private SpanBuilder process(String destination) {
    return operation("process", destination).setSpanKind(SpanKind.CONSUMER);
  }

  private SpanBuilder inPartition(Received record) {
    return process(record.topic()).setAttribute(PARTITION, Integer.toString(record.partition()));
  }

  private SpanBuilder forRecord(Received record) {
    return inPartition(record).setAttribute("messaging.tidemill.offset", record.offset());
  }

  private Context contextOf(Delivery item) {
    return propagator.extract(Context.root(), item, HEADERS);
  }

  private List<Output> traced(List<Output> outputs) {
    var headers = new LinkedHashMap<String, String>();
    propagator.inject(Context.current(), headers, Map::put);
    return outputs.stream()
        .map(output -> new Output(output.topic(), output.message().withTrace(headers)))
        .toList();
  }

  private static <T> Callable<Void> call(Handler<T> handler, T item) {
    return () -> {
      handler.handle(item);
      return null;
    };
  }

  private static <T> T run(SpanBuilder builder, Context parent, Callable<T> call) throws Exception {
    Span span = builder.setParent(parent).startSpan();
    Scope scope = parent.with(span).makeCurrent();
    try (scope) {
      return call.call();
    } catch (Exception | Error failure) {
      span.recordException(failure).setStatus(StatusCode.ERROR);
      throw failure;
    } finally {
      span.end();
    }
  }

  private static final class Headers implements TextMapGetter<Delivery> {
    // Earlier versions of OpenTelemetry require this method.
    @SuppressWarnings("deprecation")
    @Override
    public Iterable<String> keys(Delivery item) {
      List<Common.Header> headers =
          switch (item) {
            case Received record -> record.proto().getHeadersList();
            case Job job -> job.proto().getHeadersList();
          };
      return headers.stream().map(Common.Header::getKey).toList();
    }

    @Override
    public String get(Delivery item, String name) {
      byte[] value = item.header(name);
      return value == null ? null : new String(value, UTF_8);
    }
  }
}
