package tidemill

import (
	"context"
	"slices"
)

// Tracer starts a span for a record or message that is about to be written to the named topic or queue. It returns the headers
// with the span's context, which a record gets unless it has a traceparent, and a function that ends the span with the write's
// error or nil. That function must neither block nor use the client.
type Tracer func(ctx context.Context, destination string) (Headers, func(error))

// traceContext returns the W3C headers, which an output inherits.
func (h Headers) traceContext() (found Headers) {
	for _, header := range h {
		if header.Key == traceparentHeader || header.Key == "tracestate" || header.Key == "baggage" {
			found = append(found, header)
		}
	}
	return found
}

// withTraceContext adds those headers of a trace context that are missing, unless there is a traceparent.
func (h Headers) withTraceContext(trace Headers) Headers {
	if len(trace) == 0 || h.Get(traceparentHeader) != nil {
		return h
	}
	all := slices.Clip(h)
	for _, header := range trace {
		if h.Get(header.Key) == nil {
			all = append(all, header)
		}
	}
	return all
}

func (c *Client) trace(ctx context.Context, given string) string {
	if given == "" && c.traceparent != nil {
		return c.traceparent(ctx)
	}
	return given
}

// startSpan completes the trace context of a record or message. It returns nil without a Tracer.
func (c *Client) startSpan(ctx context.Context, destination string, headers *Headers, traceparent *string) (end func(error)) {
	if c.tracer != nil {
		var trace Headers
		if trace, end = c.tracer(ctx, destination); *traceparent == "" {
			*headers = headers.withTraceContext(trace)
		}
	}
	*traceparent = c.trace(ctx, *traceparent)
	return end
}
