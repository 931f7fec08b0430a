// Copies COUNT records of a compacted topic, and skips one that has failed three times. Arguments: FROM TO COUNT
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"

	tidemill "tidemill.dev/sdk/go"
)

func main() {
	target := os.Args[2]
	left, err := strconv.Atoi(os.Args[3])
	if err != nil {
		log.Fatal(err)
	}
	client, err := tidemill.Connect(tidemill.Config{})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	failures := 0
	finish := func() {
		if left, failures = left-1, 0; left == 0 {
			stop()
		}
	}
	config := tidemill.ConsumeConfig{Topics: os.Args[1:2], Group: target}
	config.OnError = func(_ tidemill.ConsumedRecord, err error) tidemill.Action {
		fmt.Println("failed", err)
		if failures++; failures < 3 {
			return tidemill.Retry
		}
		finish()
		return tidemill.Skip
	}
	err = client.Consume(ctx, config, func(ctx context.Context, record tidemill.ConsumedRecord) error {
		copied := tidemill.Record{Key: record.Key, Value: record.Value, Headers: record.Headers}
		if _, err := client.Publish(ctx, target, copied); err != nil {
			return err
		}
		finish()
		return nil
	})
	if err := errors.Join(err, client.Close()); err != nil {
		log.Fatal(err)
	}
}
