// Command franz runs one phase of the benchmark with franz-go.
//
//	franz BROKER PHASE TOPIC WARMUP RECORDS SIZE
package main

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func number(text string) int {
	n, err := strconv.Atoi(text)
	check(err)
	return n
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// publish writes the records with the numbers from first to before end, and waits for them.
func publish(client *kgo.Client, value []byte, first, end int) {
	ctx := context.Background()
	done := func(_ *kgo.Record, err error) { check(err) }
	for n := first; n < end; n++ {
		client.Produce(ctx, &kgo.Record{Key: strconv.AppendInt(nil, int64(n), 10), Value: value}, done)
	}
	check(client.Flush(ctx))
}

// consume reads exactly this many records.
func consume(client *kgo.Client, left int) {
	for left > 0 {
		fetches := client.PollRecords(context.Background(), left)
		check(fetches.Err())
		fetches.EachRecord(func(*kgo.Record) { left-- })
	}
}

func main() {
	if len(os.Args) != 7 || (os.Args[2] != "publish" && os.Args[2] != "consume") {
		log.Fatal("usage: franz BROKER publish|consume TOPIC WARMUP RECORDS SIZE")
	}
	phase, topic := os.Args[2], os.Args[3]
	warmup, records, value := number(os.Args[4]), number(os.Args[5]), bytes.Repeat([]byte("x"), number(os.Args[6]))
	// franz-go compresses by default. These values would shrink to almost nothing, and no other client here does that.
	options := []kgo.Opt{kgo.SeedBrokers(os.Args[1]), kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(kgo.NoCompression())}
	if phase == "consume" {
		options = append(options, kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic))
	}
	client, err := kgo.NewClient(options...)
	check(err)
	defer client.Close()
	run := func(first, end int) {
		if phase == "publish" {
			publish(client, value, first, end)
		} else {
			consume(client, end-first)
		}
	}
	run(0, warmup)
	started, cpu := time.Now(), cpuTime()
	run(warmup, warmup+records)
	rate, cpuMicros := float64(records)/time.Since(started).Seconds(), (cpuTime()-cpu).Seconds()*1e6/float64(records)
	fmt.Printf("{\"event\":\"rate\",%q:%f,\"cpu_us\":%f}\n", phase, rate, cpuMicros)
}
