// Handles a topic's numbers in batches, and moves other records to TOPIC-dead.
//
//	go run ./loader SERVER TOPIC GROUP
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	tidemill "tidemill.dev/sdk/go"
)

func store(_ context.Context, records []tidemill.ConsumedRecord) error {
	var rows strings.Builder
	for _, record := range records {
		value, err := strconv.ParseFloat(string(record.Value), 64)
		if err != nil {
			return tidemill.Reject(errors.New("not a number"))
		}
		fmt.Fprintln(&rows, "stored", value)
	}
	_, err := fmt.Print(rows.String()) // Store the rows in one transaction here.
	return err
}

func load(ctx context.Context, client *tidemill.Client, topic, group string) error {
	return client.ConsumeBatches(ctx, tidemill.ConsumeConfig{
		Topics:          []string{topic},
		Group:           group,
		BatchSize:       1000,
		BatchWait:       200 * time.Millisecond,
		Concurrency:     8,
		DeadLetterTopic: topic + "-dead",
	}, store)
}

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: loader SERVER TOPIC GROUP")
	}
	client, err := tidemill.Connect(tidemill.Config{Server: os.Args[1]})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := errors.Join(load(ctx, client, os.Args[2], os.Args[3]), client.Close()); err != nil {
		log.Fatal(err)
	}
}
