// Package tidemillotel continues OpenTelemetry traces through topics and queues. It uses the global tracer provider and
// propagator. Without a propagator, it uses W3C's trace context and baggage.
package tidemillotel

import (
	"context"
	"slices"
	"strconv"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/baggage"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	tidemill "tidemill.dev/sdk/go"
)

const scope = "tidemill.dev/sdk/go/tidemillotel"

// Handler is a handler of records, lists or jobs.
type Handler[T any] = func(context.Context, T) error

// Transformation is a function for [tidemill.Client.Transform].
type Transformation = func(context.Context, tidemill.ConsumedRecord) ([]tidemill.Output, error)

// Send starts a producer span for a write, whose context the record carries. Set it as [tidemill.Config.Tracer].
func Send(ctx context.Context, destination string) (tidemill.Headers, func(error)) {
	ctx, span := start(ctx, "send", destination, trace.WithSpanKind(trace.SpanKindProducer))
	return inject(ctx, nil), func(err error) {
		recordFailure(span, err)
		span.End()
	}
}

// Traceparent returns the W3C trace context of the span in ctx, or "" if it has none. As [tidemill.Config.Traceparent], it
// passes on only that, and starts no span.
func Traceparent(ctx context.Context) string {
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, carrier)
	return carrier["traceparent"]
}

// Records wraps a handler of [tidemill.Client.Consume], so that each call has a span that continues the record's trace.
func Records(handler Handler[tidemill.ConsumedRecord]) Handler[tidemill.ConsumedRecord] {
	return func(ctx context.Context, record tidemill.ConsumedRecord) error {
		own := trace.WithAttributes(partition(record), attribute.Int64("messaging.tidemill.offset", record.Offset))
		return inSpan(ctx, record.Topic, record.Headers, handler, record, own)
	}
}

// Transform wraps a function of [tidemill.Client.Transform] as [Records] does. The outputs without a traceparent carry its span.
func Transform(transform Transformation) Transformation {
	return func(ctx context.Context, record tidemill.ConsumedRecord) (outputs []tidemill.Output, err error) {
		err = Records(func(ctx context.Context, record tidemill.ConsumedRecord) error {
			returned, err := transform(ctx, record)
			outputs = slices.Clone(returned)
			for i, output := range outputs {
				if output.Traceparent == "" && output.Headers.Traceparent() == "" {
					outputs[i].Headers = inject(ctx, output.Headers)
				}
			}
			return err
		})(ctx, record)
		return outputs, err
	}
}

// Batches wraps a handler of [tidemill.Client.ConsumeBatches]. A list has no single parent, so each call has a span that starts
// a trace, with links to those of the records.
func Batches(handler Handler[[]tidemill.ConsumedRecord]) Handler[[]tidemill.ConsumedRecord] {
	return func(ctx context.Context, records []tidemill.ConsumedRecord) error {
		if len(records) == 0 {
			return handler(ctx, records)
		}
		var links []trace.Link
		linked := map[trace.SpanID]bool{}
		for _, record := range records {
			span := trace.SpanContextFromContext(extract(context.Background(), record.Headers))
			if span.IsValid() && !linked[span.SpanID()] {
				linked[span.SpanID()] = true
				links = append(links, trace.Link{SpanContext: span})
			}
		}
		own := trace.WithAttributes(partition(records[0]), attribute.Int("messaging.batch.message_count", len(records)))
		return inSpan(ctx, records[0].Topic, nil, handler, records, own, trace.WithLinks(links...))
	}
}

// Jobs wraps a handler of [tidemill.Client.Work], so that each call has a span that continues the message's trace.
// The queue's name only labels the spans.
func Jobs(queue string, handler Handler[tidemill.Delivery]) Handler[tidemill.Delivery] {
	return func(ctx context.Context, job tidemill.Delivery) error {
		return inSpan(ctx, queue, job.Headers, handler, job, trace.WithAttributes(attribute.String("messaging.message.id", job.ID)))
	}
}

func partition(record tidemill.ConsumedRecord) attribute.KeyValue {
	return attribute.String("messaging.destination.partition.id", strconv.FormatUint(uint64(record.Partition), 10))
}

func inSpan[T any](ctx context.Context, source string, headers tidemill.Headers, handler Handler[T], input T, options ...trace.SpanStartOption) error {
	// The span and baggage of whoever started the consumer have nothing to do with this input.
	ctx = baggage.ContextWithoutBaggage(trace.ContextWithSpanContext(ctx, trace.SpanContext{}))
	ctx, span := start(extract(ctx, headers), "process", source, append(options, trace.WithSpanKind(trace.SpanKindConsumer))...)
	defer span.End() // It also records a panic.
	err := handler(ctx, input)
	recordFailure(span, err)
	return err
}

func start(ctx context.Context, operation, destination string, options ...trace.SpanStartOption) (context.Context, trace.Span) {
	return otel.Tracer(scope).Start(ctx, operation+" "+destination, append(options, trace.WithAttributes(
		attribute.String("messaging.system", "tidemill"),
		attribute.String("messaging.operation.name", operation),
		attribute.String("messaging.operation.type", operation),
		attribute.String("messaging.destination.name", destination),
	))...)
}

func recordFailure(span trace.Span, err error) {
	if err != nil {
		span.RecordError(err)
		span.SetStatus(codes.Error, err.Error())
	}
}
