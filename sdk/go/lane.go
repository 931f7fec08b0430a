package tidemill

import (
	"context"
	"slices"
	"time"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

const (
	maxRequestBytes   = 4 << 20
	maxRequestRecords = 10_000
	// An idle lane is kept for longer than any broker works on a request, because its Publisher fences one that was given up.
	laneLifetime = 10 * time.Minute
)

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

func (d destination) publishRequest(records []*pb.Record) *pb.PublishRequest {
	request := &pb.PublishRequest{Topic: d.name, Records: records}
	if d.named {
		request.Partition = &d.partition
	}
	return request
}

// lane delivers the entries of one destination in order, with one request in flight.
type lane struct {
	client  *Client
	to      destination
	entries []*entry      // Those in flight, and then those that wait. Guarded by the client's mutex.
	wake    chan struct{} // Signals that entries is no longer empty.

	publisher *pb.Publisher
	renewAt   time.Time // From then on, the next request needs InitPublisher.
	failure   error     // Of the last attempt, if that failed.
}

// enqueue waits for room and adds the entry to its lane.
func (c *Client) enqueue(ctx context.Context, to destination, e *entry) error {
	if err := c.room.acquire(ctx, to, e.size); err != nil {
		return err
	}
	e.accepted = time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if abandoned := c.abandoned.Err() != nil; abandoned || c.closed {
		c.room.release(to, e.size)
		if abandoned {
			return c.limitError("the record was not accepted")
		}
		return ErrClosed
	}
	l := c.lanes[to]
	if l == nil {
		l = &lane{client: c, to: to, wake: make(chan struct{}, 1)}
		c.lanes[to] = l
		go l.run()
	}
	l.entries = append(l.entries, e)
	select {
	case l.wake <- struct{}{}:
	default:
	}
	return nil
}

func (l *lane) run() {
	c := l.client
	for entries := l.await(); len(entries) > 0; entries = l.await() {
		count, size := requestPrefix(entries)
		batch := slices.DeleteFunc(slices.Clone(entries[:count]), func(e *entry) bool {
			expired := time.Since(e.accepted) > c.deliveryTimeout
			if expired {
				l.fail(e, &Error{Code: "NOT_WRITTEN", Message: "the delivery timeout passed behind earlier records", Retryable: true})
			}
			return expired
		})
		l.deliver(batch, time.Now().Add(c.deliveryTimeout))
		c.mu.Lock()
		l.entries = slices.Delete(l.entries, 0, count)
		c.mu.Unlock()
		c.room.release(l.to, size)
	}
}

// await returns the waiting entries. If none arrive, it removes the lane and returns none.
func (l *lane) await() []*entry {
	c := l.client
	for retire := false; ; {
		c.mu.Lock()
		entries := l.entries
		if len(entries) == 0 && retire {
			delete(c.lanes, l.to)
		}
		c.mu.Unlock()
		if len(entries) > 0 || retire {
			return entries
		}
		select {
		case <-l.wake:
		case <-time.After(laneLifetime):
			retire = true
		case <-c.disconnected:
			retire = true
		}
	}
}

// requestPrefix returns how many entries fit into one request, which is at least one, and their size.
func requestPrefix(entries []*entry) (count int, size int64) {
	for _, e := range entries {
		if count == maxRequestRecords || count > 0 && size+e.size > maxRequestBytes {
			break
		}
		count, size = count+1, size+e.size
	}
	return count, size
}
