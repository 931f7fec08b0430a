package main

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"strconv"
	"sync"
	"syscall"
	"time"

	tidemill "tidemill.dev/sdk/go"
)

// meter measures one half of a benchmark, from the end of its warm-up.
type meter struct {
	args    *arguments
	rates   fields
	started time.Time
	cpu     time.Duration
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		log.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func (m *meter) start() {
	if m.args.Phase != "" {
		emit("measuring")
	}
	m.started, m.cpu = time.Now(), cpuTime()
}

func (m *meter) stop(half string) {
	records := float64(m.args.Records)
	m.rates[half] = records / time.Since(m.started).Seconds()
	if m.args.Phase != "" {
		m.rates["cpu_us"] = (cpuTime() - m.cpu).Seconds() * 1e6 / records
	}
}

func bench(ctx context.Context, client *tidemill.Client, args *arguments) error {
	if args.Phase != "" && args.Phase != "publish" && args.Phase != "consume" {
		return fmt.Errorf("invalid phase %q: use publish or consume", args.Phase)
	}
	m := &meter{args: args, rates: fields{"publish": 0, "consume": 0}}
	if args.Phase != "consume" {
		if err := publishRange(ctx, client, args, 0, args.Warmup); err != nil {
			return err
		}
		m.start()
		if err := publishRange(ctx, client, args, args.Warmup, args.Warmup+args.Records); err != nil {
			return err
		}
		m.stop("publish")
	}
	if args.Phase == "publish" {
		emit("rate", m.rates)
		return nil
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	if args.Warmup == 0 {
		m.start()
	}
	count, config := 0, tidemill.ConsumeConfig{Topics: []string{args.Topic}, Group: args.Group}
	return client.Consume(ctx, config, func(context.Context, tidemill.ConsumedRecord) error {
		switch count++; count {
		case args.Warmup:
			m.start()
		case args.Warmup + args.Records:
			m.stop("consume")
			emit("rate", m.rates)
			stop()
		}
		return nil
	})
}

// publishRange publishes records whose keys are these numbers, and waits for them.
func publishRange(ctx context.Context, client *tidemill.Client, args *arguments, from, to int) error {
	record := tidemill.Record{Value: bytes.Repeat([]byte("x"), args.Size)}
	for n := from; n < to; n++ {
		record.Key = strconv.AppendInt(record.Key[:0], int64(n), 10)
		client.PublishAsync(ctx, args.Topic, record)
	}
	return client.Flush(ctx)
}

func benchWork(ctx context.Context, client *tidemill.Client, args *arguments) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var mu sync.Mutex
	last, handled, outOfOrder := map[string]uint64{}, 0, 0
	started := sync.OnceValue(time.Now)
	return client.Work(ctx, workConfig(args), func(_ context.Context, d tidemill.Delivery) error {
		start := started()
		time.Sleep(milliseconds(args.HandlerMs))
		digits := len(d.Body) - len(bytes.TrimLeft(d.Body, "0123456789"))
		number, err := strconv.ParseUint(string(d.Body[:digits]), 10, 64)
		if err != nil {
			log.Fatalf("invalid body %.32q: it must start with a decimal number", d.Body)
		}
		mu.Lock()
		defer mu.Unlock()
		if previous, seen := last[string(d.Key)]; seen && number <= previous {
			outOfOrder++
		}
		last[string(d.Key)] = number
		if handled++; handled == args.Records {
			emit("rate", fields{"work": float64(handled) / time.Since(start).Seconds(), "out_of_order": outOfOrder})
			stop()
		}
		return nil
	})
}
