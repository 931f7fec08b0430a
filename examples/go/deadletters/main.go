// Prints a topic's numbers, and copies other records to TOPIC-dead.
//
//	go run ./deadletters SERVER TOPIC GROUP
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"syscall"

	tidemill "tidemill.dev/sdk/go"
)

func handle(ctx context.Context, client *tidemill.Client, record tidemill.ConsumedRecord) error {
	number, invalid := strconv.ParseFloat(string(record.Value), 64)
	if invalid == nil {
		fmt.Println("processed", number)
		return nil
	}
	origin := fmt.Sprintf("%s/%d@%d", record.Topic, record.Partition, record.Offset)
	headers := append(record.Headers,
		tidemill.Header{Key: "origin", Value: []byte(origin)},
		tidemill.Header{Key: "error", Value: fmt.Appendf(nil, "%.1000s", invalid)})
	dead := tidemill.Record{Key: record.Key, Value: record.Value, Headers: headers}
	if _, err := client.Publish(ctx, record.Topic+"-dead", dead); err != nil {
		return err
	}
	fmt.Println("skipped", origin)
	return nil
}

func consume(ctx context.Context, client *tidemill.Client, topic, group string) error {
	config := tidemill.ConsumeConfig{Topics: []string{topic}, Group: group}
	return client.Consume(ctx, config, func(ctx context.Context, record tidemill.ConsumedRecord) error {
		return handle(ctx, client, record)
	})
}

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: deadletters SERVER TOPIC GROUP")
	}
	client, err := tidemill.Connect(tidemill.Config{Server: os.Args[1]})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := errors.Join(consume(ctx, client, os.Args[2], os.Args[3]), client.Close()); err != nil {
		log.Fatal(err)
	}
}
