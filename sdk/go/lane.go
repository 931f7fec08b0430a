package tidemill

import (
	"cmp"
	"slices"
	"sort"
	"time"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// An idle lane is kept for longer than any broker works on a request, because its Publisher fences one that was given up.
const laneLifetime = 10 * time.Minute

// destination is a topic, a named partition or a queue.
type destination struct {
	name      string
	isQueue   bool
	named     bool
	partition uint32
}

func topicDestination(topic string, partition *uint32) destination {
	if partition == nil {
		return destination{name: topic}
	}
	return destination{name: topic, named: true, partition: *partition}
}

// whole returns the topic or queue.
func (d destination) whole() destination { return destination{name: d.name, isQueue: d.isQueue} }

func (d destination) namedPartition() *uint32 {
	if !d.named {
		return nil
	}
	return new(d.partition)
}

// lane delivers the records of one destination in order.
type lane struct {
	client  *Client
	to      destination
	created time.Time
	wake    signal // A batch has begun, or has become large enough to be sent behind others.

	// The client's mutex guards these.
	batches []*batch // Those with a record that has no outcome yet.
	sealed  int      // This many first batches have become requests.

	// Only the lane's goroutine uses these.
	flight     []*request    // Oldest first.
	returned   []*request    // To be sent with new Publishers, before any other batch.
	extensible bool          // Further requests may join the flight.
	publisher  *pb.Publisher // For the next request until renewAt, and otherwise the previous one for InitPublisher.
	renewAt    time.Time
	maxFlight  int           // The requests in flight that the broker allows.
	latest     *pb.Publisher // From the broker. It routes a request that joins the flight.
	failure    error         // Of the last attempt, if that failed.
}

// laneTo returns the destination's lane, and starts it if there is none. It needs the client's mutex.
func (c *Client) laneTo(to destination) *lane {
	l := c.lanes[to]
	if l == nil {
		l = &lane{client: c, to: to, created: time.Now(), wake: newSignal()}
		c.lanes[to] = l
		go l.run()
	}
	return l
}

// add accepts an item that has its room. It needs the client's mutex.
func (l *lane) add(it *item, async bool) *Result {
	maxRecords := maxBatchRecords
	if l.to.isQueue {
		maxRecords = maxRequestRecords
	}
	l.batches = addItem(l.batches, l.sealed, maxRecords, it, entry{accepted: time.Since(l.created), async: async})
	b := l.batches[len(l.batches)-1]
	if before := b.size - it.size; before == 0 || before < minFurtherBytes && b.size >= minFurtherBytes {
		l.wake.raise()
	}
	return b.lastResult()
}

func (l *lane) run() {
	for {
		if r := l.take(); r != nil {
			l.deliver(r)
			continue
		}
		select {
		case <-l.wake:
			continue
		case <-time.After(laneLifetime):
		case <-l.client.disconnected:
		}
		if l.retire() {
			return
		}
	}
}

// retire removes the lane unless a record has arrived.
func (l *lane) retire() bool {
	l.client.mu.Lock()
	defer l.client.mu.Unlock()
	if len(l.batches) == 0 {
		delete(l.client.lanes, l.to)
	}
	return len(l.batches) == 0
}

// take returns the next request, or nil.
func (l *lane) take() *request {
	for len(l.returned) > 0 {
		r := l.returned[0]
		l.returned = slices.Delete(l.returned, 0, 1)
		if time.Now().Before(r.deadline) {
			return r
		}
		l.expire(r, r.count())
	}
	return l.takeBatch(0)
}

// takeBatch turns the next batch into a request, without the records that have waited for too long.
// It returns nil if there is no batch that is full or has at least minBytes.
func (l *lane) takeBatch(minBytes int64) *request {
	timeout := l.client.deliveryTimeout
	for b := l.seal(minBytes); b != nil; b = l.seal(minBytes) {
		now := time.Now()
		r := &request{batch: b, encoded: b.encoded, deadline: now.Add(timeout)}
		expired := sort.Search(len(b.entries), func(i int) bool { return now.Sub(l.created)-b.entries[i].accepted <= timeout })
		if expired == 0 {
			return r
		}
		if l.expire(r, expired); expired < r.count() {
			return r.subset(r.unresolved())
		}
	}
	return nil
}

func (l *lane) seal(minBytes int64) *batch {
	l.client.mu.Lock()
	defer l.client.mu.Unlock()
	if waiting := l.batches[l.sealed:]; len(waiting) == 0 || len(waiting) == 1 && waiting[0].size < minBytes {
		return nil
	}
	l.sealed++
	return l.batches[l.sealed-1]
}

// expire fails the first records of a request.
func (l *lane) expire(r *request, count int) {
	for i := range count {
		l.fail(r, i, &Error{Code: "NOT_WRITTEN", Message: "the delivery timeout passed behind earlier records", Retryable: true})
	}
}

func (l *lane) succeedAll(b *batch, response *pb.PublishBatchResponse) {
	l.client.counters.published.Add(uint64(len(b.entries)))
	b.outcomes.confirm(response, len(b.entries))
	l.countResolved(b, len(b.entries))
}

func (l *lane) succeed(r *request, i int, position Position) {
	l.client.counters.published.Add(1)
	r.batch.outcomes.set(r.index(i), position)
	l.markResolved(r, i)
}

func (l *lane) fail(r *request, i int, cause error) {
	c, state := l.client, r.state(i)
	err := c.countFailure(cause, cmp.Or(state.failure, l.failure), state.inDoubt)
	c.fail(r.batch.outcomes, r.index(i), err, r.batch.entries[r.index(i)].async)
	l.markResolved(r, i)
}

func (l *lane) markResolved(r *request, i int) {
	r.state(i).resolved = true
	l.countResolved(r.batch, 1)
}

// countResolved removes a batch, and frees its room, once all its records have their outcomes.
func (l *lane) countResolved(b *batch, count int) {
	if b.resolved += count; b.resolved < len(b.entries) {
		return
	}
	c := l.client
	c.mu.Lock()
	l.batches = slices.DeleteFunc(l.batches, func(other *batch) bool { return other == b })
	l.sealed--
	c.mu.Unlock()
	c.room.release(l.to, b.size)
}
