// Publishes key:value lines from standard input as they arrive.
//
//	go run ./publish SERVER TOPIC
package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	tidemill "tidemill.dev/sdk/go"
)

const maxLineBytes = 16 << 20

// begin

func publish(ctx context.Context, client *tidemill.Client, topic string, lines *bufio.Scanner) error {
	for lines.Scan() {
		key, value, found := bytes.Cut(lines.Bytes(), []byte(":"))
		if !found {
			return fmt.Errorf("expected key:value, got %q", lines.Text())
		}
		client.PublishAsync(ctx, topic, tidemill.Record{Key: key, Value: value})
	}
	// Flush waits for all records, and returns the first failure.
	return errors.Join(lines.Err(), client.Flush(ctx))
}

// end

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: publish SERVER TOPIC")
	}
	client, err := tidemill.Connect(tidemill.Config{Server: os.Args[1]})
	if err != nil {
		log.Fatal(err)
	}
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, maxLineBytes)
	if err := errors.Join(publish(context.Background(), client, os.Args[2], lines), client.Close()); err != nil {
		log.Fatal(err)
	}
}
