package dev.tidemill.opentelemetry;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.tidemill.Delivery;
import dev.tidemill.Handler;
import dev.tidemill.Job;
import dev.tidemill.Received;
import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanBuilder;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.api.trace.Tracer;
import io.opentelemetry.api.trace.propagation.W3CTraceContextPropagator;
import io.opentelemetry.context.Context;
import io.opentelemetry.context.Scope;
import io.opentelemetry.context.propagation.TextMapGetter;
import java.util.HashMap;
import java.util.List;

/** Continues a trace through topics and queues, in the W3C header {@code traceparent}. */
public final class Tracing {
  private static final W3CTraceContextPropagator W3C = W3CTraceContextPropagator.getInstance();
  private static final Headers HEADERS = new Headers();

  private final Tracer tracer;

  /** Takes the instance that records the handlers' spans. */
  public Tracing(OpenTelemetry openTelemetry) {
    tracer = openTelemetry.getTracer("dev.tidemill");
  }

  /** Returns the current span's context, or null. Pass this method to {@code Settings}. */
  public static String traceparent() {
    var headers = new HashMap<String, String>();
    W3C.inject(Context.current(), headers, HashMap::put);
    return headers.get("traceparent");
  }

  /** Runs each call in a consumer span, whose parent is the span that published the record. */
  public Handler<Received> records(Handler<Received> handler) {
    return record -> {
      SpanBuilder span = inPartition(record).setParent(contextOf(record));
      run(span.setAttribute("messaging.tidemill.offset", record.offset()), handler, record);
    };
  }

  /** Runs each call in a consumer span that starts a trace, with links to the records' spans. */
  public Handler<List<Received>> lists(Handler<List<Received>> handler) {
    return records -> {
      SpanBuilder span = inPartition(records.get(0)).setNoParent();
      // The builder ignores the invalid context of a record without a trace.
      records.stream()
          .map(record -> Span.fromContext(contextOf(record)).getSpanContext())
          .distinct()
          .forEach(span::addLink);
      run(span.setAttribute("messaging.batch.message_count", records.size()), handler, records);
    };
  }

  /** Runs each call in a consumer span, whose parent is the span that sent the queue's message. */
  public Handler<Job> jobs(String queue, Handler<Job> handler) {
    return job -> {
      SpanBuilder span = process(queue).setParent(contextOf(job));
      run(span.setAttribute("messaging.message.id", job.id()), handler, job);
    };
  }

  private SpanBuilder process(String destination) {
    return tracer
        .spanBuilder("process " + destination)
        .setSpanKind(SpanKind.CONSUMER)
        .setAttribute("messaging.system", "tidemill")
        .setAttribute("messaging.operation.name", "process")
        .setAttribute("messaging.operation.type", "process")
        .setAttribute("messaging.destination.name", destination);
  }

  private SpanBuilder inPartition(Received record) {
    String partition = Integer.toString(record.partition());
    return process(record.topic()).setAttribute("messaging.destination.partition.id", partition);
  }

  private static Context contextOf(Delivery item) {
    return W3C.extract(Context.root(), item, HEADERS);
  }

  private static <T> void run(SpanBuilder builder, Handler<T> handler, T item) throws Exception {
    Span span = builder.startSpan();
    Scope scope = span.makeCurrent();
    try (scope) {
      handler.handle(item);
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
      return W3C.fields();
    }

    @Override
    public String get(Delivery item, String name) {
      byte[] value = item.header(name);
      return value == null ? null : new String(value, UTF_8);
    }
  }
}
