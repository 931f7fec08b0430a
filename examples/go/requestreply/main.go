// Converts text to upper case through two queues.
//
//	go run ./requestreply serve SERVER QUEUE
//	go run ./requestreply ask SERVER QUEUE REPLY_QUEUE TEXT
package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	tidemill "tidemill.dev/sdk/go"
)

const timeout = time.Minute

func ask(ctx context.Context, client *tidemill.Client, queue, replyQueue string, body []byte) ([]byte, error) {
	ctx, stop := context.WithTimeout(ctx, timeout)
	defer stop()
	correlation := []byte(rand.Text())
	headers := tidemill.Headers{
		{Key: "correlation-id", Value: correlation},
		{Key: "reply-to", Value: []byte(replyQueue)},
	}
	if _, err := client.Send(ctx, queue, tidemill.Message{Body: body, Headers: headers, TTL: timeout}); err != nil {
		return nil, err
	}
	var answer *tidemill.Delivery
	err := client.Work(ctx, tidemill.WorkConfig{Queue: replyQueue}, func(_ context.Context, reply tidemill.Delivery) error {
		// A reply with another id is late or repeated, so it is dropped.
		if bytes.Equal(reply.Headers.Get("correlation-id"), correlation) {
			answer = &reply
			stop()
		}
		return nil
	})
	if answer == nil {
		return nil, errors.Join(errors.New("no reply"), err, ctx.Err())
	}
	return answer.Body, nil
}

func serve(ctx context.Context, client *tidemill.Client, queue string) error {
	config := tidemill.WorkConfig{Queue: queue, Concurrency: 8}
	return client.Work(ctx, config, func(ctx context.Context, request tidemill.Delivery) error {
		replyQueue := string(request.Headers.Get("reply-to"))
		if replyQueue == "" {
			return tidemill.Reject(errors.New("the request has no reply-to header"))
		}
		headers := tidemill.Headers{{Key: "correlation-id", Value: request.Headers.Get("correlation-id")}}
		reply := tidemill.Message{Body: bytes.ToUpper(request.Body), Headers: headers, TTL: timeout}
		_, err := client.Send(ctx, replyQueue, reply)
		return err
	})
}

func run(ctx context.Context, client *tidemill.Client, args []string) error {
	if args[0] == "serve" {
		return serve(ctx, client, args[2])
	}
	answer, err := ask(ctx, client, args[2], args[3], []byte(args[4]))
	if err == nil {
		_, err = fmt.Printf("%s\n", answer)
	}
	return err
}

func main() {
	args := os.Args[1:]
	if !(len(args) == 3 && args[0] == "serve" || len(args) == 5 && args[0] == "ask") {
		log.Fatal("usage: requestreply serve SERVER QUEUE, or requestreply ask SERVER QUEUE REPLY_QUEUE TEXT")
	}
	client, err := tidemill.Connect(tidemill.Config{Server: args[1]})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := errors.Join(run(ctx, client, args), client.Close()); err != nil {
		log.Fatal(err)
	}
}
