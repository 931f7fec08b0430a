package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"sync"

	"google.golang.org/grpc/status"

	tidemill "tidemill.dev/sdk/go"
	pb "tidemill.dev/sdk/go/tidemillv1"
)

// eachLine calls use for the lines of standard input, until they or ctx end.
func eachLine(ctx context.Context, use func(string) error) error {
	input, lines := bufio.NewScanner(os.Stdin), make(chan string)
	input.Buffer(nil, 64<<20)
	go func() {
		defer close(lines)
		for input.Scan() {
			lines <- input.Text()
		}
	}()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case line, more := <-lines:
			if !more {
				return input.Err()
			}
			if err := use(line); err != nil {
				return err
			}
		}
	}
	return nil
}

func publish(ctx context.Context, client *tidemill.Client, args *arguments) error {
	var results sync.WaitGroup
	defer results.Wait()
	closing, startClosing := context.WithCancel(ctx)
	defer startClosing()
	if args.CloseTimeoutMs != nil {
		// The results depend on the time limit, so closing starts here. A second call returns the same error to main.
		context.AfterFunc(closing, func() { _ = closeClient(client, args) })
	}
	if args.FloodQueue != "" {
		results.Go(func() { flood(closing, client, args.FloodQueue) })
	}
	accepted := context.WithoutCancel(ctx)
	value := []byte{}
	return eachLine(ctx, func(line string) error {
		var input struct {
			ID    json.RawMessage
			Key   *string
			Value string
			Size  int
		}
		if err := json.Unmarshal([]byte(line), &input); err != nil {
			return err
		}
		var key []byte
		if input.Key != nil {
			key = []byte(*input.Key)
		}
		value = append(append(value[:0], input.Value...), bytes.Repeat([]byte(" "), max(input.Size-len(input.Value), 0))...)
		var result *tidemill.Result
		if args.Queue != "" {
			result = client.SendAsync(accepted, args.Queue, tidemill.Message{Key: key, Body: value, Traceparent: args.Traceparent})
		} else {
			record := tidemill.Record{Key: key, Value: value, Partition: args.Partition, Traceparent: args.Traceparent}
			result = client.PublishAsync(accepted, args.Topic, record)
		}
		clear(value)
		results.Go(func() {
			switch position, err := result.Wait(accepted); {
			case err == nil:
				emit("result", fields{"id": input.ID, "outcome": "written", "partition": position.Partition, "offset": position.Offset})
			case errors.Is(err, tidemill.ErrNotWritten):
				emit("result", fields{"id": input.ID, "outcome": "not_written"}, errorFields(err))
			default:
				emit("result", fields{"id": input.ID, "outcome": "unknown"}, errorFields(err))
			}
		})
		return nil
	})
}

func flood(ctx context.Context, client *tidemill.Client, queue string) {
	message := tidemill.Message{Body: bytes.Repeat([]byte("x"), 1<<20)}
	for {
		client.SendAsync(ctx, queue, message)
		if ctx.Err() != nil {
			return
		}
		emit("flooded")
	}
}

func convertErrors(ctx context.Context, client *tidemill.Client, _ *arguments) error {
	return eachLine(ctx, func(name string) error {
		_, err := pb.NewMessagesClient(client.Conn()).Commit(ctx, &pb.CommitRequest{Token: []byte(name)})
		emit("status", fields{"name": name, "grpc": int(status.Code(err))}, errorFields(tidemill.FromGRPC(err)))
		return nil
	})
}
