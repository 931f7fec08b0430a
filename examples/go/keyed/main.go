// Handles a FIFO queue's keys in parallel, and each key in order.
//
//	go run ./keyed SERVER QUEUE
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	tidemill "tidemill.dev/sdk/go"
)

func apply(_ context.Context, job tidemill.Delivery) error {
	time.Sleep(10 * time.Millisecond) // This stands for a call to a database.
	_, err := fmt.Printf("%s %s\n", job.Key, job.Body)
	return err
}

func work(ctx context.Context, client *tidemill.Client, queue string) error {
	return client.Work(ctx, tidemill.WorkConfig{Queue: queue, Concurrency: 200, Prefetch: 600}, apply)
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: keyed SERVER QUEUE")
	}
	client, err := tidemill.Connect(tidemill.Config{Server: os.Args[1]})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := errors.Join(work(ctx, client, os.Args[2]), client.Close()); err != nil {
		log.Fatal(err)
	}
}
