package tidemillotel

import (
	"context"
	"slices"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/propagation"

	tidemill "tidemill.dev/sdk/go"
)

var w3c = propagation.NewCompositeTextMapPropagator(propagation.TraceContext{}, propagation.Baggage{})

func propagator() propagation.TextMapPropagator {
	// OpenTelemetry's default has no fields, and passes nothing on.
	if global := otel.GetTextMapPropagator(); len(global.Fields()) > 0 {
		return global
	}
	return w3c
}

// inject returns the headers together with those of the context that they lack.
func inject(ctx context.Context, headers tidemill.Headers) tidemill.Headers {
	all := carrier{slices.Clip(headers)}
	propagator().Inject(ctx, &all)
	return all.headers
}

func extract(ctx context.Context, headers tidemill.Headers) context.Context {
	return propagator().Extract(ctx, &carrier{headers})
}

// carrier lets a propagator use a record's headers.
type carrier struct{ headers tidemill.Headers }

func (c *carrier) Get(key string) string { return string(c.headers.Get(key)) }

func (c *carrier) Set(key, value string) {
	if c.headers.Get(key) == nil {
		c.headers = append(c.headers, tidemill.Header{Key: key, Value: []byte(value)})
	}
}

func (c *carrier) Keys() (keys []string) {
	for _, header := range c.headers {
		keys = append(keys, header.Key)
	}
	return keys
}
