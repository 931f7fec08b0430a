package main

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	tidemill "tidemill.dev/sdk/go"
)

var (
	errRequested = errors.New("the handler failed as requested")
	failures     atomic.Int64
)

// finish writes the handler's last event and returns its result.
func finish(args *arguments, value, place fields) error {
	if args.FailValue != nil && value["value"] == *args.FailValue && (args.FailTimes == nil || failures.Add(1) <= int64(*args.FailTimes)) {
		emit("failed", value, place)
		return errRequested
	}
	emit("handled", value, place)
	return nil
}

func consume(ctx context.Context, client *tidemill.Client, args *arguments) error {
	config := tidemill.ConsumeConfig{Topics: args.Topics, Pattern: args.Pattern, Group: args.Group, WaitForCreation: args.WaitForCreation}
	config.OnGap = func(gap tidemill.Gap) { emit("gap", fields{"topic": gap.Topic, "partition": gap.Partition}) }
	if args.Skip {
		config.OnError = func(tidemill.ConsumedRecord, error) tidemill.Action { return tidemill.Skip }
	}
	return client.Consume(ctx, config, func(_ context.Context, r tidemill.ConsumedRecord) error {
		time.Sleep(milliseconds(args.HandlerMs))
		return finish(args, valueFields(r.Key, r.Value, r.Headers), fields{"topic": r.Topic, "partition": r.Partition, "offset": r.Offset})
	})
}

func work(ctx context.Context, client *tidemill.Client, args *arguments) error {
	config := tidemill.WorkConfig{
		Queue: args.Queue, Concurrency: args.Concurrency, Lease: milliseconds(args.LeaseMs), WaitForCreation: args.WaitForCreation,
	}
	return client.Work(ctx, config, func(ctx context.Context, d tidemill.Delivery) error {
		value, place := valueFields(d.Key, d.Body, d.Headers), fields{"id": d.ID, "deliveries": d.Deliveries}
		emit("started", value, place)
		select {
		case <-time.After(milliseconds(args.HandlerMs)):
		case <-ctx.Done():
			emit("cancelled", value, place)
			return context.Cause(ctx)
		}
		err := finish(args, value, place)
		if err != nil && args.Reject {
			return tidemill.Reject(err)
		}
		return err
	})
}

func transform(ctx context.Context, client *tidemill.Client, args *arguments) error {
	config := tidemill.ConsumeConfig{Topics: []string{args.From}, Group: args.Group, WaitForCreation: args.WaitForCreation}
	return client.Transform(ctx, args.TransactionalID, config, func(_ context.Context, r tidemill.ConsumedRecord) ([]tidemill.Output, error) {
		return []tidemill.Output{{Topic: args.To, Record: tidemill.Record{Key: r.Key, Value: r.Value}}}, nil
	})
}
