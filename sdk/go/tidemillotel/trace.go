// Package tidemillotel continues OpenTelemetry traces through topics and queues. It uses the global tracer provider.
package tidemillotel

import (
	"context"
	"strconv"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	tidemill "tidemill.dev/sdk/go"
)

const scope = "tidemill.dev/sdk/go/tidemillotel"

// Handler is a handler of records, lists or jobs.
type Handler[T any] = func(context.Context, T) error

// Traceparent returns the W3C trace context of the span in ctx, or "" if it has none. Set it as [tidemill.Config.Traceparent].
func Traceparent(ctx context.Context) string {
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, carrier)
	return carrier["traceparent"]
}

// Records wraps a handler of [tidemill.Client.Consume], so that each call has a span that continues the record's trace.
func Records(handler Handler[tidemill.ConsumedRecord]) Handler[tidemill.ConsumedRecord] {
	return func(ctx context.Context, record tidemill.ConsumedRecord) error {
		own := trace.WithAttributes(partition(record), attribute.Int64("messaging.tidemill.offset", record.Offset))
		return inSpan(ctx, record.Topic, origin(record.Headers), handler, record, own)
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
		linked := map[string]bool{"": true}
		for _, record := range records {
			if traceparent := record.Headers.Traceparent(); !linked[traceparent] {
				linked[traceparent] = true
				if span := origin(record.Headers); span.IsValid() {
					links = append(links, trace.Link{SpanContext: span})
				}
			}
		}
		own := trace.WithAttributes(partition(records[0]), attribute.Int("messaging.batch.message_count", len(records)))
		return inSpan(ctx, records[0].Topic, trace.SpanContext{}, handler, records, own, trace.WithLinks(links...))
	}
}

// Jobs wraps a handler of [tidemill.Client.Work], so that each call has a span that continues the message's trace.
// The queue's name only labels the spans.
func Jobs(queue string, handler Handler[tidemill.Delivery]) Handler[tidemill.Delivery] {
	return func(ctx context.Context, job tidemill.Delivery) error {
		return inSpan(ctx, queue, origin(job.Headers), handler, job, trace.WithAttributes(attribute.String("messaging.message.id", job.ID)))
	}
}

func partition(record tidemill.ConsumedRecord) attribute.KeyValue {
	return attribute.String("messaging.destination.partition.id", strconv.FormatUint(uint64(record.Partition), 10))
}

// origin returns the publisher's span, which is invalid if the headers name none.
func origin(headers tidemill.Headers) trace.SpanContext {
	carrier := propagation.MapCarrier{"traceparent": headers.Traceparent(), "tracestate": string(headers.Get("tracestate"))}
	return trace.SpanContextFromContext(propagation.TraceContext{}.Extract(context.Background(), carrier))
}

func inSpan[T any](ctx context.Context, source string, parent trace.SpanContext, handler Handler[T], input T, options ...trace.SpanStartOption) error {
	options = append(options, trace.WithSpanKind(trace.SpanKindConsumer), trace.WithAttributes(
		attribute.String("messaging.system", "tidemill"),
		attribute.String("messaging.operation.name", "process"),
		attribute.String("messaging.operation.type", "process"),
		attribute.String("messaging.destination.name", source),
	))
	// Even an invalid parent replaces the span of whoever started the consumer, which has nothing to do with this input.
	ctx, span := otel.Tracer(scope).Start(trace.ContextWithSpanContext(ctx, parent), "process "+source, options...)
	defer span.End() // It also records a panic.
	err := handler(ctx, input)
	if err != nil {
		span.RecordError(err)
		span.SetStatus(codes.Error, err.Error())
	}
	return err
}
