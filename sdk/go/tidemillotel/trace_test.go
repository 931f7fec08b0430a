package tidemillotel_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/baggage"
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
	config.Tracer = tidemillotel.Send
	client, err := tidemill.Connect(config)
	check(t, err)
	check(t, client.CreateTopic(t.Context(), "orders", tidemill.TopicConfig{}))
	check(t, client.CreateQueue(t.Context(), "invoices", tidemill.QueueConfig{}))

	tenant, err := baggage.Parse("tenant=a")
	check(t, err)
	ctx, request := otel.Tracer("shop").Start(baggage.ContextWithBaggage(t.Context(), tenant), "request")
	_, err = client.Publish(ctx, "orders", tidemill.Record{Value: []byte("book")})
	check(t, err)
	request.End()
	ctx, bill := once(t, func(ctx context.Context, order tidemill.ConsumedRecord) error {
		_, err := client.Send(ctx, "invoices", tidemill.Message{Body: order.Value})
		return err
	})
	check(t, client.Consume(ctx, tidemill.ConsumeConfig{Topics: []string{"orders"}, Group: "billing"}, tidemillotel.Records(bill)))
	ctx, invoice := once(t, func(ctx context.Context, _ tidemill.Delivery) error {
		if got := baggage.FromContext(ctx).String(); got != "tenant=a" {
			t.Errorf("the baggage is %q", got)
		}
		return nil
	})
	check(t, client.Work(ctx, tidemill.WorkConfig{Queue: "invoices"}, tidemillotel.Jobs("invoices", invoice)))
	ctx, load := once(t, func(context.Context, []tidemill.ConsumedRecord) error { return nil })
	check(t, client.ConsumeBatches(ctx, tidemill.ConsumeConfig{Topics: []string{"orders"}, Group: "loader"}, tidemillotel.Batches(load)))
	check(t, client.Close())

	spans := map[trace.SpanID]tracetest.SpanStub{} // By their parents.
	for _, span := range exporter.GetSpans() {
		if span.Name != "request" {
			spans[span.Parent.SpanID()] = span
		}
	}
	parent := request.SpanContext().SpanID()
	if links := spans[trace.SpanID{}].Links; len(links) != 1 || links[0].SpanContext.SpanID() != spans[parent].SpanContext.SpanID() {
		t.Errorf("the list's links are %+v", links)
	}
	for _, want := range []string{"producer: send orders", "consumer: process orders", "producer: send invoices", "consumer: process invoices"} {
		span := spans[parent]
		if got := span.SpanKind.String() + ": " + span.Name; got != want {
			t.Fatalf("the trace continues with %q instead of %q", got, want)
		}
		parent = span.SpanContext.SpanID()
	}
}

func TestOutputsCarryTheSpanOfTheirTransformation(t *testing.T) {
	exporter := export()
	outputs, err := tidemillotel.Transform(func(context.Context, tidemill.ConsumedRecord) ([]tidemill.Output, error) {
		return []tidemill.Output{{Topic: "out"}}, nil
	})(t.Context(), tidemill.ConsumedRecord{Headers: tidemill.Headers{
		{Key: "traceparent", Value: []byte("00-0123456789abcdef0123456789abcdef-0123456789abcdef-01")}, {Key: "tracestate", Value: []byte("a=b")},
	}})
	check(t, err)
	want := "00-0123456789abcdef0123456789abcdef-" + exporter.GetSpans()[0].SpanContext.SpanID().String() + "-01"
	if headers := outputs[0].Headers; headers.Traceparent() != want || string(headers.Get("tracestate")) != "a=b" {
		t.Errorf("the headers are %q", headers)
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
