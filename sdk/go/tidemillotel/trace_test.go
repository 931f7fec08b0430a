package tidemillotel_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	tidemill "tidemill.dev/sdk/go"
	"tidemill.dev/sdk/go/tidemillotel"
	"tidemill.dev/sdk/go/tidemilltest"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func export() *tracetest.InMemoryExporter {
	exporter := tracetest.NewInMemoryExporter()
	otel.SetTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSyncer(exporter)))
	return exporter
}

// once returns a context for a consumer or worker, and a handler that ends it. The limit only turns a hang into a failure.
func once[T any](t *testing.T, handler tidemillotel.Handler[T]) (context.Context, tidemillotel.Handler[T]) {
	ctx, stop := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(stop)
	return ctx, func(ctx context.Context, input T) error {
		defer stop()
		return handler(ctx, input)
	}
}

func TestOneTraceRunsFromAPublisherThroughAConsumerToAWorker(t *testing.T) {
	exporter, config := export(), tidemilltest.Start(t).Config
	config.Traceparent = tidemillotel.Traceparent
	client, err := tidemill.Connect(config)
	check(t, err)
	check(t, client.CreateTopic(t.Context(), "orders", tidemill.TopicConfig{}))
	check(t, client.CreateQueue(t.Context(), "invoices", tidemill.QueueConfig{}))

	ctx, request := otel.Tracer("shop").Start(t.Context(), "request")
	_, err = client.Publish(ctx, "orders", tidemill.Record{Value: []byte("book")})
	check(t, err)
	request.End()
	ctx, bill := once(t, func(ctx context.Context, order tidemill.ConsumedRecord) error {
		_, err := client.Send(ctx, "invoices", tidemill.Message{Body: order.Value})
		return err
	})
	check(t, client.Consume(ctx, tidemill.ConsumeConfig{Topics: []string{"orders"}, Group: "billing"}, tidemillotel.Records(bill)))
	ctx, invoice := once(t, func(context.Context, tidemill.Delivery) error { return nil })
	check(t, client.Work(ctx, tidemill.WorkConfig{Queue: "invoices"}, tidemillotel.Jobs("invoices", invoice)))
	ctx, load := once(t, func(context.Context, []tidemill.ConsumedRecord) error { return nil })
	check(t, client.ConsumeBatches(ctx, tidemill.ConsumeConfig{Topics: []string{"orders"}, Group: "loader"}, tidemillotel.Batches(load)))
	check(t, client.Close())

	spans := exporter.GetSpans()
	if len(spans) != 4 {
		t.Fatalf("the spans are %+v", spans)
	}
	for i, name := range []string{"process orders", "process invoices"} {
		parent, span := spans[i].SpanContext, spans[i+1]
		if span.Name != name || span.SpanKind != trace.SpanKindConsumer || span.Parent.SpanID() != parent.SpanID() || span.SpanContext.TraceID() != parent.TraceID() {
			t.Errorf("%s does not continue the trace: %+v", name, span)
		}
	}
	if list := spans[3]; list.Parent.IsValid() || len(list.Links) != 1 || list.Links[0].SpanContext.SpanID() != request.SpanContext().SpanID() {
		t.Errorf("the list's span is %+v", list)
	}
}

func TestAFailureIsRecordedAndAnInvalidHeaderStartsATrace(t *testing.T) {
	exporter, rejection := export(), tidemill.Reject(errors.New("bad"))
	ctx, _ := otel.Tracer("shop").Start(t.Context(), "main")
	handler := tidemillotel.Records(func(context.Context, tidemill.ConsumedRecord) error { return rejection })
	err := handler(ctx, tidemill.ConsumedRecord{Headers: tidemill.Headers{{Key: "traceparent", Value: []byte("invalid")}}})
	if span := exporter.GetSpans()[0]; err != rejection || span.Parent.IsValid() || span.Status.Code != codes.Error {
		t.Errorf("the handler returned %v, and its span is %+v", err, span)
	}
	if got := tidemillotel.Traceparent(t.Context()); got != "" {
		t.Errorf("a context without a span has the traceparent %q", got)
	}
}
