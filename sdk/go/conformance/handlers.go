package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"sync/atomic"
	"time"

	tidemill "tidemill.dev/sdk/go"
)

const crashExitCode = 42

var failures atomic.Int64

// failIfAsked writes the event of a value that is to fail, and returns the handler's error.
func failIfAsked(args *arguments, value, place fields) error {
	if args.FailValue == nil || value["value"] != *args.FailValue || args.FailTimes != nil && failures.Add(1) > int64(*args.FailTimes) {
		return nil
	}
	emit("failed", value, place)
	err := errors.New("the handler failed as requested")
	if args.FailText != nil {
		err = errors.New(*args.FailText)
	}
	if args.Reject {
		return tidemill.Reject(err)
	}
	return err
}

func placeFields(r tidemill.ConsumedRecord) fields {
	return fields{"topic": r.Topic, "partition": r.Partition, "offset": r.Offset, "position": r.Position, "timestamp_ms": r.Timestamp.UnixMilli()}
}

func emitGap(gap tidemill.Gap) { emit("gap", fields{"topic": gap.Topic, "partition": gap.Partition}) }

func consumeConfig(args *arguments) tidemill.ConsumeConfig {
	config := tidemill.ConsumeConfig{
		Topics: args.Topics, Pattern: args.Pattern, Group: args.Group, WaitForCreation: args.WaitForCreation, OnGap: emitGap,
		Concurrency: args.Concurrency, BatchSize: args.BatchSize, DeadLetterTopic: args.DeadLetterTopic, MaxAttempts: args.MaxAttempts,
		AtMostOnce: args.AtMostOnce, Name: args.Name, Instance: args.Instance, CancelOnLoss: args.CancelOnLoss,
		GiveUpAfter: milliseconds(args.GiveUpAfterMs),
	}
	if args.BatchWaitMs != nil {
		if config.BatchWait = milliseconds(*args.BatchWaitMs); config.BatchWait == 0 {
			config.BatchWait = -1
		}
	}
	if args.Skip || args.Retry {
		config.OnFailure = func(r tidemill.ConsumedRecord, err error, attempt int) tidemill.Action {
			if args.Role == "transform" {
				emit("callback", fields{"offset": r.Offset, "attempt": attempt, "message": err.Error()})
			}
			if args.Skip {
				return tidemill.Skip
			}
			return tidemill.Retry
		}
	}
	if args.Starts != nil {
		config.OnAssigned = func(_ context.Context, topic string, partition uint32, offset int64) (int64, error) {
			emit("assigned", fields{"topic": topic, "partition": partition, "offset": offset})
			if int(partition) < len(args.Starts) && args.Starts[partition] != nil {
				return *args.Starts[partition], nil
			}
			return offset, nil
		}
	}
	return config
}

func consume(ctx context.Context, client *tidemill.Client, args *arguments) error {
	if len(args.Paused) > 0 && len(args.Topics) > 0 {
		client.Pause(args.Group, args.Topics[0], args.Paused...)
	}
	if args.Commands {
		go func() {
			if err := eachLine(ctx, func(line string) error { return runCommand(client, args.Group, line) }); err != nil {
				log.Fatal(err)
			}
		}()
	}
	var running atomic.Int64
	var wasSlow atomic.Bool
	handle := func(ctx context.Context, records []tidemill.ConsumedRecord) error {
		count := running.Add(1)
		defer running.Add(-1)
		if args.ReportStarts {
			emit("started", placeFields(records[0]), fields{"running": count})
		}
		delay := milliseconds(args.HandlerMs)
		if containsValue(records, args.SlowValue) && !wasSlow.Swap(true) {
			delay = milliseconds(args.SlowMs)
		}
		if !args.CancelOnLoss {
			time.Sleep(delay)
		} else if !sleep(ctx, delay) {
			emit("cancelled", placeFields(records[0]))
			return context.Cause(ctx)
		}
		if err := misbehave(args, records); err != nil {
			return err
		}
		if args.BatchSize != 0 {
			emit("batch", placeFields(records[0]), fields{"count": len(records)})
		}
		for _, r := range records {
			emit("handled", valueFields(r.Key, r.Value, r.Headers), placeFields(r))
			if args.ForwardTo != "" {
				if _, err := client.Publish(ctx, args.ForwardTo, tidemill.Record{Key: r.Key, Value: r.Value}); err != nil {
					return err
				}
			}
		}
		return nil
	}
	if args.BatchSize != 0 {
		return client.ConsumeBatches(ctx, consumeConfig(args), handle)
	}
	return client.Consume(ctx, consumeConfig(args), func(ctx context.Context, r tidemill.ConsumedRecord) error {
		return handle(ctx, []tidemill.ConsumedRecord{r})
	})
}

// misbehave crashes or fails if the arguments ask for that.
func misbehave(args *arguments, records []tidemill.ConsumedRecord) error {
	if containsValue(records, args.CrashValue) {
		os.Exit(crashExitCode)
	}
	if first := records[0]; args.FailFile != "" && exists(args.FailFile) {
		emit("failed", valueFields(first.Key, first.Value, first.Headers), placeFields(first))
		return errors.New("the handler fails while the file exists")
	}
	for _, r := range records {
		if err := failIfAsked(args, valueFields(r.Key, r.Value, r.Headers), placeFields(r)); err != nil {
			return err
		}
	}
	return nil
}

func containsValue(records []tidemill.ConsumedRecord, value *string) bool {
	return value != nil && slices.ContainsFunc(records, func(r tidemill.ConsumedRecord) bool {
		return valueFields(r.Key, r.Value, r.Headers)["value"] == *value
	})
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, delay time.Duration) bool {
	select {
	case <-time.After(delay):
		return true
	case <-ctx.Done():
		return false
	}
}

func runCommand(client *tidemill.Client, group, line string) error {
	var input struct {
		Command, Topic string
		Partitions     []uint32
	}
	if err := json.Unmarshal([]byte(line), &input); err != nil {
		return err
	}
	switch input.Command {
	case "pause":
		client.Pause(group, input.Topic, input.Partitions...)
		emit("paused")
	case "resume":
		client.Resume(group, input.Topic, input.Partitions...)
		emit("resumed")
	default:
		return fmt.Errorf("invalid command %q: use pause or resume", input.Command)
	}
	return nil
}

func read(ctx context.Context, client *tidemill.Client, args *arguments) error {
	config := tidemill.ReadConfig{Partition: args.Partition, Offset: args.Offset, UntilEnd: args.UntilEnd, OnGap: emitGap}
	if args.Latest {
		config.Start = tidemill.Latest()
	} else if args.SinceMs != nil {
		config.Start = tidemill.Since(time.UnixMilli(*args.SinceMs))
	}
	if args.UntilMs != nil {
		config.UntilTime = time.UnixMilli(*args.UntilMs)
	}
	if args.ReportCaughtUp {
		config.OnCaughtUp = func() { emit("caught_up") }
	}
	count := 0
	for r, err := range client.Read(ctx, args.Topic, config) {
		if err != nil && ctx.Err() != nil && !args.UntilEnd && args.UntilMs == nil {
			break
		} else if err != nil {
			return err
		}
		headers := [][2]any{}
		for _, header := range r.Headers {
			pair := [2]any{header.Key, nil}
			if header.Value != nil {
				pair[1] = string(header.Value)
			}
			headers = append(headers, pair)
		}
		emit("record", placeFields(r), valueFields(r.Key, r.Value, r.Headers), fields{"headers": headers})
		if count++; count == args.Limit {
			break
		}
	}
	emit("end")
	return nil
}

func workConfig(args *arguments) tidemill.WorkConfig {
	return tidemill.WorkConfig{
		Queue: args.Queue, Concurrency: args.Concurrency, Lease: milliseconds(args.LeaseMs), WaitForCreation: args.WaitForCreation,
		Prefetch: args.Prefetch, Name: args.Name,
	}
}

func work(ctx context.Context, client *tidemill.Client, args *arguments) error {
	return client.Work(ctx, workConfig(args), func(ctx context.Context, d tidemill.Delivery) error {
		value, place := valueFields(d.Key, d.Body, d.Headers), fields{"id": d.ID, "deliveries": d.Deliveries}
		emit("started", value, place)
		if !sleep(ctx, milliseconds(args.HandlerMs)) {
			emit("cancelled", value, place)
			return context.Cause(ctx)
		}
		if err := failIfAsked(args, value, place); err != nil {
			return err
		}
		emit("handled", value, place)
		return nil
	})
}

func transform(ctx context.Context, client *tidemill.Client, args *arguments) error {
	config := consumeConfig(args)
	config.Topics = []string{args.From}
	return client.Transform(ctx, args.TransactionalID, config, func(_ context.Context, r tidemill.ConsumedRecord) ([]tidemill.Output, error) {
		time.Sleep(milliseconds(args.HandlerMs))
		records := []tidemill.ConsumedRecord{r}
		if err := misbehave(args, records); err != nil {
			return nil, err
		}
		if containsValue(records, args.GrowValue) {
			r.Value = padded(slices.Clone(r.Value), args.GrowSize)
		}
		return []tidemill.Output{{Topic: args.To, Key: r.Key, Value: r.Value}}, nil
	})
}
