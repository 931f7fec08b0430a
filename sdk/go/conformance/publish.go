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
	var atomic []tidemill.Record
	var atomicIDs []json.RawMessage
	err := eachLine(ctx, func(line string) error {
		var input struct {
			ID             json.RawMessage
			Key            *string
			Value          string
			Size           int
			IdempotencyKey string `json:"idempotency_key"`
		}
		if err := json.Unmarshal([]byte(line), &input); err != nil {
			return err
		}
		var key []byte
		if input.Key != nil {
			key = []byte(*input.Key)
		}
		value = padded(append(value[:0], input.Value...), input.Size)
		record := tidemill.Record{Key: key, Value: value, Partition: args.Partition, Traceparent: args.Traceparent, IdempotencyKey: input.IdempotencyKey}
		var result *tidemill.Result
		switch {
		case args.Atomic:
			record.Value = bytes.Clone(value)
			atomic, atomicIDs = append(atomic, record), append(atomicIDs, input.ID)
			return nil
		case args.Queue != "":
			result = client.SendAsync(accepted, args.Queue, tidemill.Message{Key: key, Body: value, Traceparent: args.Traceparent})
		default:
			result = client.PublishAsync(accepted, args.Topic, record)
		}
		clear(value)
		if !args.Unobserved {
			results.Go(func() {
				position, err := result.Wait(accepted)
				emitResult(input.ID, position, err)
			})
		}
		return nil
	})
	if err == nil && len(atomic) > 0 {
		positions, failure := client.PublishAtomic(accepted, args.Topic, atomic)
		if failure != nil {
			positions = make([]tidemill.Position, len(atomic))
		}
		for i, id := range atomicIDs {
			emitResult(id, positions[i], failure)
		}
	}
	return err
}

func emitResult(id json.RawMessage, position tidemill.Position, err error) {
	switch {
	case err == nil:
		emit("result", fields{"id": id, "outcome": "written", "partition": position.Partition, "offset": position.Offset})
	case errors.Is(err, tidemill.ErrNotWritten):
		emit("result", fields{"id": id, "outcome": "not_written"}, errorFields(err))
	default:
		emit("result", fields{"id": id, "outcome": "unknown"}, errorFields(err))
	}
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
