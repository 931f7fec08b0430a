// Prints the messages of a queue, and fails on those that are not UTF-8.
//
//	go run ./worker SERVER QUEUE
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"unicode/utf8"

	tidemill "tidemill.dev/sdk/go"
)

// begin

func work(client *tidemill.Client, queue string) error {
	// After a signal, Work waits for the running handlers and returns nil.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	config := tidemill.WorkConfig{Queue: queue, Concurrency: 8}
	return client.Work(ctx, config, func(_ context.Context, job tidemill.Delivery) error {
		if !utf8.Valid(job.Body) {
			return errors.New("the body is not utf-8") // The queue delivers the message again.
		}
		_, err := fmt.Printf("%s\n", job.Body)
		return err
	})
}

// end

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: worker SERVER QUEUE")
	}
	client, err := tidemill.Connect(tidemill.Config{Server: os.Args[1]})
	if err != nil {
		log.Fatal(err)
	}
	if err := errors.Join(work(client, os.Args[2]), client.Close()); err != nil {
		log.Fatal(err)
	}
}
