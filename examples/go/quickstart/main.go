// Publishes an order, turns it into a job as a member of a group, and works on the job.
package main

import (
	"context"
	"fmt"
	"log"
	"time"

	tidemill "tidemill.dev/sdk/go"
)

func main() {
	ctx, stop := context.WithCancel(context.Background())
	client, err := tidemill.Connect(tidemill.Config{CloseTimeout: 20 * time.Second}) // The environment has the rest.
	check(err)
	defer client.Close()
	check(client.CreateTopic(ctx, "orders", tidemill.TopicConfig{Partitions: 4}))
	check(client.CreateQueue(ctx, "invoices", tidemill.QueueConfig{}))
	_, err = client.Publish(ctx, "orders", tidemill.Record{Key: []byte("alice"), Value: []byte("book")})
	check(err)
	go func() {
		billing := tidemill.ConsumeConfig{Topics: []string{"orders"}, Group: "billing"}
		check(client.Consume(ctx, billing, func(ctx context.Context, order tidemill.ConsumedRecord) error {
			_, err := client.Send(ctx, "invoices", tidemill.Message{Body: order.Value})
			return err
		}))
	}()
	check(client.Work(ctx, tidemill.WorkConfig{Queue: "invoices", Concurrency: 8}, func(_ context.Context, job tidemill.Delivery) error {
		defer stop() // A service would stop at SIGTERM instead.
		_, err := fmt.Printf("invoice for %s\n", job.Body)
		return err
	}))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
