// A producer, a consumer and a worker, which connect through the environment.
//
//	go run ./cafe order|dispatch|brew
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"

	tidemill "tidemill.dev/sdk/go"
)

func order(ctx context.Context, client *tidemill.Client) error {
	for _, record := range []tidemill.Record{
		{Key: []byte("alice"), Value: []byte("tea")},
		{Key: []byte("bob"), Value: []byte("soup")},
	} {
		written, err := client.Publish(ctx, "cafe-orders", record)
		if err != nil {
			return err
		}
		fmt.Println("stored at offset", written.Offset)
	}
	return nil
}

func dispatch(ctx context.Context, client *tidemill.Client) error {
	config := tidemill.ConsumeConfig{Topics: []string{"cafe-orders"}, Group: "cafe-counter"}
	return client.Consume(ctx, config, func(ctx context.Context, record tidemill.ConsumedRecord) error {
		_, err := client.Send(ctx, "cafe-drinks", tidemill.Message{Body: record.Value})
		return err
	})
}

func brew(ctx context.Context, client *tidemill.Client) error {
	config := tidemill.WorkConfig{Queue: "cafe-drinks", Concurrency: 8}
	return client.Work(ctx, config, func(_ context.Context, job tidemill.Delivery) error {
		drink := string(job.Body)
		if drink != "tea" && drink != "coffee" {
			return tidemill.Reject(errors.New("not on the menu"))
		}
		fmt.Println("brewing", drink)
		return nil
	})
}

func main() {
	roles := map[string]func(context.Context, *tidemill.Client) error{
		"order": order, "dispatch": dispatch, "brew": brew,
	}
	if len(os.Args) != 2 || roles[os.Args[1]] == nil {
		log.Fatal("usage: cafe order|dispatch|brew")
	}
	client, err := tidemill.Connect(tidemill.Config{})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := errors.Join(roles[os.Args[1]](ctx, client), client.Close()); err != nil {
		log.Fatal(err)
	}
}
