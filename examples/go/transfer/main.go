// Turns each order "PAYER PAYEE CENTS" into a debit and a credit, exactly once.
//
//	go run ./transfer SERVER
package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"

	tidemill "tidemill.dev/sdk/go"
)

func split(_ context.Context, order tidemill.ConsumedRecord) ([]tidemill.Output, error) {
	fields := bytes.Fields(order.Value)
	if len(fields) != 3 {
		return nil, fmt.Errorf("invalid order %q", order.Value)
	}
	payer, payee, cents := fields[0], fields[1], fields[2]
	return []tidemill.Output{
		{Topic: "debits", Record: tidemill.Record{Key: payer, Value: cents}},
		{Topic: "credits", Record: tidemill.Record{Key: payee, Value: cents}},
	}, nil
}

func transfer(ctx context.Context, client *tidemill.Client) error {
	config := tidemill.ConsumeConfig{Topics: []string{"bank-orders"}, Group: "transfers"}
	return client.Transform(ctx, "", config, split)
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: transfer SERVER")
	}
	client, err := tidemill.Connect(tidemill.Config{Server: os.Args[1]})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := errors.Join(transfer(ctx, client), client.Close()); err != nil {
		log.Fatal(err)
	}
}
