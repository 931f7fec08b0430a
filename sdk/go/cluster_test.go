package tidemill_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	tidemill "tidemill.dev/sdk/go"
	"tidemill.dev/sdk/go/tidemilltest"
	pb "tidemill.dev/sdk/go/tidemillv1"
)

const traceparent = "00-0123456789abcdef0123456789abcdef-0123456789abcdef-01"

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// limited returns a context whose limit only turns a hang into a failure.
func limited(t *testing.T) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	return ctx, cancel
}

// fill creates a topic with one partition, and the values "0", "1" and so on.
func fill(t *testing.T, client *tidemill.Client, topic string, count int) (values []string) {
	check(t, client.CreateTopic(t.Context(), topic, tidemill.TopicConfig{}))
	var buffer []byte
	for n := range count {
		buffer = strconv.AppendInt(buffer[:0], int64(n), 10)
		client.PublishAsync(t.Context(), topic, tidemill.Record{Value: buffer, Traceparent: traceparent})
		values = append(values, string(buffer))
	}
	check(t, client.Flush(t.Context()))
	return values
}

// read consumes until it has count values, and requires their traceparent.
func read(t *testing.T, client *tidemill.Client, topic string, count int) (values []string) {
	ctx, stop := limited(t)
	config := tidemill.ConsumeConfig{Topics: []string{topic}, Group: topic + "-readers"}
	check(t, client.Consume(ctx, config, func(_ context.Context, record tidemill.ConsumedRecord) error {
		if got := record.Headers.Traceparent(); got != traceparent {
			t.Errorf("the traceparent is %q", got)
		}
		if values = append(values, string(record.Value)); len(values) == count {
			stop()
		}
		return nil
	}))
	return values
}

func equal(t *testing.T, got, want []string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestWithASecureCluster(t *testing.T) {
	cluster := tidemilltest.Start(t, "--secure")
	for name, test := range map[string]func(*testing.T, *tidemill.Client){
		"a stopped consumer continues at the next record": stopAndContinue,
		"a received tombstone is published as one":        forwardedTombstone,
		"an invalid record fails alone":                   invalidRecord,
		"a failed record is retried, skipped or stops":    failingHandler,
		"a FIFO key keeps its order after a failure":      fifoWorker,
		"a transformation writes each output once":        transformation,
		"an idempotency key stores a record once":         idempotentPublish,
		"an atomic write stores all records":              atomicPublish,
		"a partition starts at a stored position":         chosenStart,
		"a read covers one day":                           replayedDay,
		"a read catches up and follows":                   followedTable,
		"a closed client refuses calls":                   closedClient,
		"a bad record in a list becomes a dead letter":    deadLetter,
		"a paused topic waits until it is resumed":        pausedTopic,
		"at most once repeats no failed record":           atMostOnce,
		"a reader starts at an offset":                    readerAtOffset,
		"large requests keep their order":                 largeRequests,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			client, err := tidemill.Connect(cluster.Config)
			check(t, err)
			test(t, client)
			check(t, client.Close())
		})
	}
}

func stopAndContinue(t *testing.T, client *tidemill.Client) {
	values := fill(t, client, "orders", 100)
	equal(t, read(t, client, "orders", 30), values[:30])
	equal(t, read(t, client, "orders", 70), values[30:])
}

func invalidRecord(t *testing.T, client *tidemill.Client) {
	ctx, _ := limited(t)
	check(t, client.CreateTopic(ctx, "table", tidemill.TopicConfig{Settings: map[string]string{"cleanup.policy": "compact"}}))
	keys := [][]byte{{'a'}, {'b'}, nil, {'c'}, {'d'}}
	var results []*tidemill.Result
	for _, key := range keys {
		results = append(results, client.PublishAsync(ctx, "table", tidemill.Record{Key: key, Value: []byte("v")}))
	}
	if err := client.Flush(ctx); !errors.Is(err, tidemill.ErrNotWritten) || !errors.Is(err, &tidemill.Error{Code: "KEY_REQUIRED"}) {
		t.Errorf("Flush returned %v", err)
	}
	last := int64(-1)
	for i, result := range results {
		position, err := result.Wait(ctx)
		if (err != nil) != (keys[i] == nil) || err == nil && position.Offset >= 0 && position.Offset <= last {
			t.Errorf("record %d: %+v, %v", i, position, err)
		}
		if err == nil {
			last = position.Offset
		}
	}
}

func failingHandler(t *testing.T, client *tidemill.Client) {
	fill(t, client, "faulty", 4)
	ctx, _ := limited(t)
	actions := []tidemill.Action{tidemill.Retry, tidemill.Skip, tidemill.Stop}
	var failed []string
	config := tidemill.ConsumeConfig{Topics: []string{"faulty"}, Group: "faulty-readers"}
	config.OnFailure = func(record tidemill.ConsumedRecord, _ error, _ int) tidemill.Action {
		failed = append(failed, string(record.Value))
		return actions[len(failed)-1]
	}
	// A retryable error of the handler must stop the consumer like any other.
	cause := &tidemill.Error{Code: "NOT_READY", Retryable: true}
	err := client.Consume(ctx, config, func(_ context.Context, record tidemill.ConsumedRecord) error {
		if record.Offset == 0 {
			return nil
		}
		return cause
	})
	if !errors.Is(err, cause) {
		t.Errorf("Consume returned %v", err)
	}
	equal(t, failed, []string{"1", "1", "2"})
	equal(t, read(t, client, "faulty", 2), []string{"2", "3"})
}

func fifoWorker(t *testing.T, client *tidemill.Client) {
	ctx, stop := limited(t)
	check(t, client.CreateQueue(ctx, "jobs", tidemill.QueueConfig{FIFO: true}))
	for _, body := range []string{"flaky", "bad", "last"} {
		_, err := client.Send(ctx, "jobs", tidemill.Message{Key: []byte("k"), Body: []byte(body)})
		check(t, err)
	}
	var mu sync.Mutex
	var calls []string
	config := tidemill.WorkConfig{Queue: "jobs", Concurrency: 4, Lease: 3 * time.Minute}
	check(t, client.Work(ctx, config, func(_ context.Context, job tidemill.Delivery) error {
		mu.Lock()
		defer mu.Unlock()
		calls = append(calls, fmt.Sprintf("%s %d", job.Body, job.Deliveries))
		switch {
		case string(job.Body) == "flaky" && job.Deliveries == 1:
			return tidemill.RetryAfter(errors.New("not UTF-8: \xff"), 0)
		case string(job.Body) == "bad":
			return tidemill.Reject(errors.New("bad"))
		case string(job.Body) == "last":
			stop()
		}
		return nil
	}))
	equal(t, calls, []string{"flaky 1", "flaky 2", "bad 1", "last 1"})
	queue, err := pb.NewQueuesClient(client.Conn()).DescribeQueue(t.Context(), &pb.DescribeQueueRequest{Name: "jobs"})
	check(t, err)
	if queue.Counts.Acknowledged != 2 || queue.Counts.Moving+queue.Counts.DeadLettered != 1 {
		t.Errorf("the counts are %v", queue.Counts)
	}
}

func transformation(t *testing.T, client *tidemill.Client) {
	values := fill(t, client, "inputs", 20)
	check(t, client.CreateTopic(t.Context(), "outputs", tidemill.TopicConfig{Settings: map[string]string{"max.message.bytes": "4096"}}))
	check(t, client.CreateTopic(t.Context(), "bad-inputs", tidemill.TopicConfig{}))
	ctx, stop := limited(t)
	ended, failed := make(chan error), false
	go func() {
		config := tidemill.ConsumeConfig{Topics: []string{"inputs"}, Group: "copiers", DeadLetterTopic: "bad-inputs", MaxAttempts: 2}
		ended <- client.Transform(ctx, "", config, func(_ context.Context, input tidemill.ConsumedRecord) ([]tidemill.Output, error) {
			outputs := []tidemill.Output{{Topic: "outputs", Value: input.Value}}
			switch {
			case input.Offset == 0:
				return outputs, tidemill.Reject(errors.New("bad"))
			case input.Offset == 1:
				return append(outputs, tidemill.Output{Topic: "outputs", Value: make([]byte, 8192)}), nil
			case input.Offset == 10 && !failed:
				failed = true
				return outputs, errors.New("the first attempt fails")
			}
			return outputs, nil
		})
	}()
	equal(t, read(t, client, "outputs", len(values)-2), values[2:])
	stop()
	check(t, <-ended)
	equal(t, stored(t, client, "bad-inputs"), values[:2])
	if n := client.Counters(); n.Published != 38 || n.DeadLetters != 2 {
		t.Errorf("the counters are %+v", n)
	}
}

func closedClient(t *testing.T, client *tidemill.Client) {
	_, err := client.Publish(t.Context(), "missing", tidemill.Record{})
	if e, ok := errors.AsType[*tidemill.Error](err); !ok || e.Code != "UNKNOWN_TOPIC" || !errors.Is(err, tidemill.ErrNotWritten) {
		t.Errorf("a missing topic gave %v", err)
	}
	check(t, client.Close())
	if _, err := client.Publish(t.Context(), "missing", tidemill.Record{}); !errors.Is(err, tidemill.ErrClosed) {
		t.Errorf("a closed client gave %v", err)
	}
}

func deadLetter(t *testing.T, client *tidemill.Client) {
	fill(t, client, "lines", 5)
	ctx, stop := limited(t)
	config := tidemill.ConsumeConfig{Topics: []string{"lines"}, Group: "loader", Concurrency: 2, DeadLetterTopic: "bad-lines", MaxAttempts: 2}
	var stored []string
	store := func(_ context.Context, records []tidemill.ConsumedRecord) error {
		if slices.ContainsFunc(records, func(r tidemill.ConsumedRecord) bool { return r.Offset == 2 }) {
			return errors.New("cannot parse")
		}
		for _, record := range records {
			stored = append(stored, string(record.Value))
		}
		if len(stored) == 4 {
			stop()
		}
		return nil
	}
	if err := client.ConsumeBatches(ctx, config, store); !errors.Is(err, &tidemill.Error{Code: "UNKNOWN_TOPIC"}) {
		t.Errorf("a missing dead-letter topic gave %v", err)
	}
	check(t, client.CreateTopic(ctx, "bad-lines", tidemill.TopicConfig{}))
	check(t, client.ConsumeBatches(ctx, config, store))
	equal(t, stored, []string{"0", "1", "3", "4"})
	ctx, _ = limited(t)
	for record, err := range client.Read(ctx, "bad-lines", tidemill.ReadConfig{}) {
		check(t, err)
		got := []string{string(record.Value), record.Headers.Traceparent()}
		for _, name := range []string{"origin-queue", "origin-topic", "origin-partition", "origin-offset", "deliveries", "dead-letter-reason", "last-error"} {
			got = append(got, string(record.Headers.Get("tidemill-"+name)))
		}
		equal(t, got, []string{"2", traceparent, "loader", "lines", "0", "2", "2", "max-deliveries", "cannot parse"})
		break
	}
}

func pausedTopic(t *testing.T, client *tidemill.Client) {
	values := fill(t, client, "slow", 3)
	ctx, stop := limited(t)
	config := tidemill.ConsumeConfig{Topics: []string{"slow"}, Group: "slow-readers"}
	var handled []string
	paused, ended := make(chan struct{}, len(values)), make(chan error, 1)
	go func() {
		defer close(paused)
		ended <- client.Consume(ctx, config, func(_ context.Context, record tidemill.ConsumedRecord) error {
			handled = append(handled, string(record.Value))
			client.Pause(config.Group, "slow")
			paused <- struct{}{}
			return nil
		})
	}()
	<-paused
	// The first record is committed while the topic is paused.
	for range time.Tick(20 * time.Millisecond) {
		group, err := pb.NewGroupsClient(client.Conn()).DescribeGroup(ctx, &pb.DescribeGroupRequest{Group: config.Group})
		check(t, err)
		if slices.ContainsFunc(group.Offsets, func(o *pb.GroupOffset) bool { return o.Committed > 0 }) {
			break
		}
	}
	stop()
	check(t, <-ended)
	equal(t, handled, values[:1])
	client.Resume("slow-readers", "slow", 0)
	equal(t, read(t, client, "slow", 2), values[1:])
}

func atMostOnce(t *testing.T, client *tidemill.Client) {
	values := fill(t, client, "alarms", 3)
	ctx, _ := limited(t)
	config := tidemill.ConsumeConfig{Topics: []string{"alarms"}, Group: "alarms-readers", AtMostOnce: true}
	var failed []string
	config.OnFailure = func(record tidemill.ConsumedRecord, _ error, _ int) tidemill.Action {
		failed = append(failed, string(record.Value))
		return []tidemill.Action{tidemill.Retry, tidemill.Stop}[len(failed)-1]
	}
	cause := errors.New("the siren is broken")
	if err := client.Consume(ctx, config, func(context.Context, tidemill.ConsumedRecord) error { return cause }); err != cause {
		t.Errorf("Consume returned %v", err)
	}
	equal(t, failed, values[:2])
	equal(t, read(t, client, "alarms", 1), values[2:])
}

func readerAtOffset(t *testing.T, client *tidemill.Client) {
	values := fill(t, client, "history", 5)
	ctx, _ := limited(t)
	var got []string
	for record, err := range client.Read(ctx, "history", tidemill.ReadConfig{Partition: new(uint32(0)), Offset: new(int64(3))}) {
		check(t, err)
		if got = append(got, string(record.Value)); len(got) == 2 {
			break
		}
	}
	equal(t, got, values[3:])
	for _, err := range client.Read(ctx, "history", tidemill.ReadConfig{Partition: new(uint32(1))}) {
		if err == nil || ctx.Err() != nil {
			t.Fatalf("a missing partition gave %v", err)
		}
	}
}

func largeRequests(t *testing.T, client *tidemill.Client) {
	ctx, _ := limited(t)
	check(t, client.CreateTopic(ctx, "images", tidemill.TopicConfig{}))
	var results []*tidemill.Result
	for range 20 {
		results = append(results, client.PublishAsync(ctx, "images", tidemill.Record{Value: make([]byte, 300<<10)}))
	}
	for i, result := range results {
		if position, err := result.Wait(ctx); err != nil || position.Offset != int64(i) {
			t.Errorf("record %d: %+v, %v", i, position, err)
		}
	}
}

func forwardedTombstone(t *testing.T, client *tidemill.Client) {
	ctx, _ := limited(t)
	check(t, client.CreateTopic(ctx, "forwarded", tidemill.TopicConfig{Settings: map[string]string{"cleanup.policy": "compact"}}))
	publish := func(key, value []byte) {
		_, err := client.Publish(ctx, "forwarded", tidemill.Record{Key: key, Value: value})
		check(t, err)
	}
	publish([]byte("k"), nil)
	publish([]byte("k"), []byte{})
	for record, err := range client.Read(ctx, "forwarded", tidemill.ReadConfig{UntilEnd: true}) {
		check(t, err)
		publish(record.Key, record.Value)
	}
	var tombstones []string
	for record, err := range client.Read(ctx, "forwarded", tidemill.ReadConfig{UntilEnd: true}) {
		check(t, err)
		tombstones = append(tombstones, strconv.FormatBool(record.Value == nil))
	}
	equal(t, tombstones, []string{"true", "false", "true", "false"})
}
