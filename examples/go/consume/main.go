// Prints a topic's records as key:value lines, as a member of a group.
//
//	go run ./consume SERVER TOPIC GROUP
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

// begin

func consume(client *tidemill.Client, topic, group string) error {
	// After a signal, Consume finishes the current record, commits and returns nil.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	config := tidemill.ConsumeConfig{Topics: []string{topic}, Group: group}
	return client.Consume(ctx, config, func(_ context.Context, record tidemill.ConsumedRecord) error {
		_, err := fmt.Printf("%s:%s\n", record.Key, record.Value)
		return err
	})
}

// end

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: consume SERVER TOPIC GROUP")
	}
	client, err := tidemill.Connect(tidemill.Config{Server: os.Args[1]})
	if err != nil {
		log.Fatal(err)
	}
	if err := errors.Join(consume(client, os.Args[2], os.Args[3]), client.Close()); err != nil {
		log.Fatal(err)
	}
}
