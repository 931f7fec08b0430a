package dev.tidemill;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;

import dev.tidemill.opentelemetry.Tracing;
import io.opentelemetry.api.baggage.Baggage;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.context.Scope;
import io.opentelemetry.sdk.OpenTelemetrySdk;
import io.opentelemetry.sdk.testing.exporter.InMemorySpanExporter;
import io.opentelemetry.sdk.trace.SdkTracerProvider;
import io.opentelemetry.sdk.trace.data.SpanData;
import io.opentelemetry.sdk.trace.export.SimpleSpanProcessor;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;

@Timeout(300)
@ExtendWith(SharedCluster.class)
class TracingTest {
  private final InMemorySpanExporter exporter = InMemorySpanExporter.create();
  private final SdkTracerProvider provider =
      SdkTracerProvider.builder().addSpanProcessor(SimpleSpanProcessor.create(exporter)).build();
  private final Tracing tracing =
      new Tracing(OpenTelemetrySdk.builder().setTracerProvider(provider).build());

  private static Client connect() {
    return Client.connect(SharedCluster.settings().traceparent(Tracing::traceparent));
  }

  private Span publishInSpan(Client client, String topic) throws InterruptedException {
    Span span = provider.get("test").spanBuilder("checkout").startSpan();
    Scope scope = span.makeCurrent();
    try (scope) {
      client.publish(topic, Message.of("paid"));
    }
    span.end();
    return span;
  }

  private SpanData span(String name) {
    var spans = exporter.getFinishedSpanItems().stream();
    return spans.filter(span -> span.getName().equals(name)).findFirst().orElseThrow();
  }

  @Test
  void oneTraceRunsFromAPublisherThroughAConsumerToAWorker() throws InterruptedException {
    var worked = new CountDownLatch(1);
    try (var client = connect()) {
      client.createTopic("traced-orders", 1);
      client.createQueue("traced-jobs");
      publishInSpan(client, "traced-orders");
      client.consume(
          "traced-orders",
          "traced",
          tracing.records(record -> client.send("traced-jobs", Message.of(record.value()))));
      Handler<Job> rejects =
          job -> {
            worked.countDown();
            throw new Job.Reject("unknown");
          };
      client.work(WorkOptions.queue("traced-jobs"), tracing.jobs("traced-jobs", rejects));
      worked.await();
    }
    SpanData consumer = span("process traced-orders");
    SpanData worker = span("process traced-jobs");
    assertEquals(span("checkout").getSpanId(), consumer.getParentSpanId());
    assertEquals(consumer.getSpanId(), worker.getParentSpanId());
    assertEquals(span("checkout").getTraceId(), worker.getTraceId());
    assertEquals(SpanKind.CONSUMER, consumer.getKind());
    assertEquals(StatusCode.UNSET, consumer.getStatus().getStatusCode());
    assertEquals(StatusCode.ERROR, worker.getStatus().getStatusCode());
  }

  @Test
  void spansAndBaggagePassThroughATransformation() throws Exception {
    var tenant = new CompletableFuture<String>();
    try (var client = Client.connect(SharedCluster.settings().tracer(tracing))) {
      client.createTopic("traced-in", 1);
      client.createTopic("traced-out", 1);
      Scope baggage = Baggage.builder().put("tenant", "a").build().makeCurrent();
      try (baggage) {
        publishInSpan(client, "traced-in");
      }
      var outputs = List.of(new Transformation.Output("traced-out", Message.of("copy")));
      client.transform(
          ConsumeOptions.topics("traced-in").group("traced-copier"),
          tracing.transformation(_ -> outputs));
      client.consume(
          "traced-out",
          "traced-reader",
          tracing.records(_ -> tenant.complete(Baggage.current().getEntryValue("tenant"))));
      assertEquals("a", tenant.get());
    }
    SpanData send = span("send traced-in");
    assertEquals(SpanKind.PRODUCER, send.getKind());
    assertEquals(span("checkout").getSpanId(), send.getParentSpanId());
    assertEquals(send.getSpanId(), span("process traced-in").getParentSpanId());
    assertEquals(
        span("process traced-in").getSpanId(), span("process traced-out").getParentSpanId());
  }

  @Test
  void aListLinksItsTracedRecords() throws InterruptedException {
    var handled = new CountDownLatch(1);
    var options = ConsumeOptions.topics("traced-lists").group("traced-lists");
    options.batchSize(5).batchWait(Duration.ofMinutes(1));
    try (var client = connect()) {
      client.createTopic("traced-lists", 1);
      Span first = publishInSpan(client, "traced-lists");
      assertNull(Tracing.traceparent());
      client.publish("traced-lists", Message.of("untraced"));
      client.publish("traced-lists", Message.of("malformed").traceparent("nonsense"));
      Span last = publishInSpan(client, "traced-lists");
      Scope again = last.makeCurrent();
      try (again) {
        client.publish("traced-lists", Message.of("same span"));
      }
      Subscription consumer =
          client.consumeBatches(options, tracing.lists(records -> handled.countDown()));
      handled.await();
      consumer.close();
      SpanData list = span("process traced-lists");
      assertFalse(list.getParentSpanContext().isValid());
      assertEquals(
          List.of(first.getSpanContext().getSpanId(), last.getSpanContext().getSpanId()),
          list.getLinks().stream().map(link -> link.getSpanContext().getSpanId()).toList());
    }
  }
}
