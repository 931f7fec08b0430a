// Publishes an order, turns it into a job as a member of a group, and works on the job.
package main

import (
	"context"
	"fmt"
	"log"
	"os/signal"
	"syscall"
	"time"

	tidemill "tidemill.dev/sdk/go"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	client, err := tidemill.Connect(tidemill.Config{CloseTimeout: 20 * time.Second}) // The environment has the rest.
	check(err)
	context.AfterFunc(ctx, func() { check(client.Close()) }) // The time limit runs from the signal.
	check(client.CreateTopic(ctx, "orders", tidemill.TopicConfig{Partitions: 4}))
	check(client.CreateQueue(ctx, "invoices", tidemill.QueueConfig{}))
	client.PublishAsync(ctx, "orders", tidemill.Record{Key: []byte("alice"), Value: []byte("book")})
	invoice := func(_ context.Context, job tidemill.Delivery) error {
		defer stop() // Without this line, the program runs until a signal.
		_, err := fmt.Printf("invoice for %s\n", job.Body)
		return err
	}
	go func() { check(client.Work(ctx, tidemill.WorkConfig{Queue: "invoices", Concurrency: 8}, invoice)) }()
	check(client.Consume(ctx, tidemill.ConsumeConfig{Topics: []string{"orders"}, Group: "billing"}, func(ctx context.Context, order tidemill.ConsumedRecord) error {
		_, err := client.Send(ctx, "invoices", tidemill.Message{Body: order.Value})
		return err
	}))
	check(client.Close()) // This waits for the records, and reports one that has failed.
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
