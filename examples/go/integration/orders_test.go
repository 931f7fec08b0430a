// Tests an application against a temporary Tidemill. TIDEMILL_BIN names the binary, or else it must be on the PATH.
package integration

import (
	"context"
	"testing"
	"time"

	tidemill "tidemill.dev/sdk/go"
	"tidemill.dev/sdk/go/tidemilltest"
)

func TestAnOrderReachesItsConsumer(t *testing.T) {
	client := tidemilltest.Start(t).Client // The cluster stops when the test ends.
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	defer stop()
	if err := client.CreateTopic(ctx, "orders", tidemill.TopicConfig{}); err != nil {
		t.Fatal(err)
	}
	if _, err := client.Publish(ctx, "orders", tidemill.Record{Key: []byte("alice"), Value: []byte("book")}); err != nil {
		t.Fatal(err)
	}

	var received string
	config := tidemill.ConsumeConfig{Topics: []string{"orders"}, Group: "billing"}
	err := client.Consume(ctx, config, func(_ context.Context, record tidemill.ConsumedRecord) error {
		received = string(record.Key) + ":" + string(record.Value)
		stop()
		return nil
	})
	if err != nil || received != "alice:book" {
		t.Fatalf("received %q, with the error %v", received, err)
	}
}
