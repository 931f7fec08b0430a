// Prints a topic's numbers, and moves other records to TOPIC-dead.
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

func handle(_ context.Context, record tidemill.ConsumedRecord) error {
	number, err := strconv.ParseFloat(string(record.Value), 64)
	if err != nil {
		return tidemill.Reject(errors.New("not a number"))
	}
	fmt.Println("processed", number)
	return nil
}

func consume(ctx context.Context, client *tidemill.Client, topic, group string) error {
	config := tidemill.ConsumeConfig{Topics: []string{topic}, Group: group, DeadLetterTopic: topic + "-dead"}
	return client.Consume(ctx, config, handle)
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
