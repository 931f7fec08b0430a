package tidemill_test

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	tidemill "tidemill.dev/sdk/go"
)

func TestTheReadmeShowsTheseExamples(t *testing.T) {
	readme, err := os.ReadFile("README.md")
	check(t, err)
	source, err := os.ReadFile("readme_test.go")
	check(t, err)
	blocks := regexp.MustCompile("(?s)<!-- include: sdk/go/readme_test.go -->\n```go\n(.*?)```").FindAllSubmatch(readme, -1)
	if len(blocks) == 0 {
		t.Error("the README includes nothing")
	}
	for _, block := range blocks {
		if !strings.Contains(strings.ReplaceAll(string(source), "\n\t", "\n"), string(block[1])) {
			t.Errorf("this block is not tested:\n%s", block[1])
		}
	}
}

// stored returns the values of a topic.
func stored(t *testing.T, client *tidemill.Client, topic string) (values []string) {
	for record, err := range client.Read(t.Context(), topic, tidemill.ReadConfig{UntilEnd: true}) {
		check(t, err)
		values = append(values, string(record.Value))
	}
	return values
}

func idempotentPublish(t *testing.T, client *tidemill.Client) {
	ctx, _ := limited(t)
	check(t, client.CreateTopic(ctx, "payments", tidemill.TopicConfig{}))
	check(t, pay(ctx, client, "request-1", []byte("paid")))
	check(t, pay(ctx, client, "request-1", []byte("paid")))
	equal(t, stored(t, client, "payments"), []string{"paid"})
}

func pay(ctx context.Context, client *tidemill.Client, requestID string, body []byte) error {
	_, err := client.Publish(ctx, "payments", tidemill.Record{Value: body, IdempotencyKey: requestID})
	return err
}

func atomicPublish(t *testing.T, client *tidemill.Client) {
	ctx, _ := limited(t)
	check(t, client.CreateTopic(ctx, "order-events", tidemill.TopicConfig{}))
	positions, err := client.PublishAtomic(ctx, "order-events", []tidemill.Record{
		{Key: []byte("order-7"), Value: []byte("placed")},
		{Key: []byte("stock-3"), Value: []byte("reserved")},
	})
	check(t, err)
	equal(t, append(stored(t, client, "order-events"), fmt.Sprint(len(positions))), []string{"placed", "reserved", "2"})
}

// ledger stands for an application's database.
type ledger struct {
	next   int64
	values []string
	stop   func()
}

func (l *ledger) NextPosition(context.Context, string, uint32) (int64, error) { return l.next, nil }

func (l *ledger) Store(_ context.Context, record tidemill.ConsumedRecord) error {
	l.next, l.values = record.Position+1, append(l.values, string(record.Value))
	if l.next == 5 {
		l.stop()
	}
	return nil
}

func chosenStart(t *testing.T, client *tidemill.Client) {
	values := fill(t, client, "entries", 5)
	for _, start := range []int64{3, 1} { // The second start is before the group's committed offset.
		ctx, stop := limited(t)
		db := &ledger{next: start, stop: stop}
		check(t, keepLedger(ctx, client, db))
		equal(t, db.values, values[start:])
	}
}

func keepLedger(ctx context.Context, client *tidemill.Client, db *ledger) error {
	config := tidemill.ConsumeConfig{Topics: []string{"entries"}, Group: "ledger"}
	config.OnAssigned = func(ctx context.Context, topic string, partition uint32, _ int64) (int64, error) {
		return db.NextPosition(ctx, topic, partition)
	}
	err := client.Consume(ctx, config, db.Store) // It stores record.Position + 1 together with each result.
	return err
}

func replayedDay(t *testing.T, client *tidemill.Client) {
	ctx, _ := limited(t)
	check(t, client.CreateTopic(ctx, "clicks", tidemill.TopicConfig{}))
	for _, daysAgo := range []int{2, 1, 0} {
		_, err := client.Publish(ctx, "clicks", tidemill.Record{Value: fmt.Append(nil, daysAgo), Timestamp: time.Now().AddDate(0, 0, -daysAgo)})
		check(t, err)
	}
	var values []string
	check(t, replay(ctx, client, time.Now().Add(-12*time.Hour), func(r tidemill.ConsumedRecord) { values = append(values, string(r.Value)) }))
	equal(t, values, []string{"1"})
}

func replay(ctx context.Context, client *tidemill.Client, midnight time.Time, count func(tidemill.ConsumedRecord)) error {
	yesterday := tidemill.ReadConfig{Start: tidemill.Since(midnight.AddDate(0, 0, -1)), UntilTime: midnight}
	for record, err := range client.Read(ctx, "clicks", yesterday) {
		if err != nil {
			return err
		}
		count(record)
	}
	return nil
}

func followedTable(t *testing.T, client *tidemill.Client) {
	values := fill(t, client, "prices", 2)
	ctx, stop := limited(t)
	var events []string
	update := func(_, value []byte) {
		if events = append(events, string(value)); string(value) == "later" {
			stop()
		}
	}
	markReady := func() {
		events = append(events, "ready")
		client.PublishAsync(ctx, "prices", tidemill.Record{Value: []byte("later")})
	}
	if err := follow(ctx, client, markReady, update); err != context.Canceled {
		t.Errorf("the read ended with %v", err)
	}
	equal(t, events, append(values, "ready", "later"))
}

func follow(ctx context.Context, client *tidemill.Client, markReady func(), update func(key, value []byte)) error {
	for record, err := range client.Read(ctx, "prices", tidemill.ReadConfig{OnCaughtUp: markReady}) {
		if err != nil {
			return err
		}
		update(record.Key, record.Value) // A nil value deletes the key.
	}
	return nil
}
