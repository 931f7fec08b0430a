package tidemill

import (
	"context"
	"fmt"
	"time"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// Position is where a record or message is stored.
type Position struct {
	Partition uint32
	Offset    int64  // -1 if a retry found it stored and the broker no longer knew the offset.
	ID        string // The ID of a queue's message. Empty if Offset is -1.
	Duplicate bool   // The queue already had a message with this DedupID, and this is the original's position.
}

// Result is the future outcome of [Client.PublishAsync] or [Client.SendAsync].
type Result struct {
	done     chan struct{}
	position Position
	err      error
}

// Done returns a channel that is closed when the outcome is known.
func (r *Result) Done() <-chan struct{} { return r.done }

// Wait returns the outcome. An error matches either [ErrNotWritten] or [ErrOutcomeUnknown].
// If ctx ends first, the outcome is unknown and the delivery continues.
func (r *Result) Wait(ctx context.Context) (Position, error) {
	select {
	case <-r.done:
	case <-ctx.Done():
		if !r.finished() {
			return Position{}, fmt.Errorf("%w: %w", ErrOutcomeUnknown, ctx.Err())
		}
	}
	return r.position, r.err
}

func (r *Result) finished() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

// Publish writes a record to a topic and waits until it is durable. Concurrent calls share requests.
// Its errors are those of [Result.Wait].
func (c *Client) Publish(ctx context.Context, topic string, record Record) (Position, error) {
	return c.publish(ctx, topic, record, &entry{}).Wait(ctx)
}

// PublishAsync copies a record and publishes it in the background, after the earlier ones. It blocks only while the client
// holds 32 MiB of records, and ctx limits only that wait. A topic that holds less than 1 MiB is exempt, up to 64 MiB in total.
// Check the Result, or the error of [Client.Flush].
func (c *Client) PublishAsync(ctx context.Context, topic string, record Record) *Result {
	return c.publish(ctx, topic, record, &entry{async: true})
}

// Send is like [Client.Publish], for a queue.
func (c *Client) Send(ctx context.Context, queue string, message Message) (Position, error) {
	return c.send(ctx, queue, message, &entry{}).Wait(ctx)
}

// SendAsync is like [Client.PublishAsync], for a queue.
func (c *Client) SendAsync(ctx context.Context, queue string, message Message) *Result {
	return c.send(ctx, queue, message, &entry{async: true})
}

// Flush waits for the outcome of every record and message that the client has accepted so far.
// It returns the first failure of an asynchronous call since the previous Flush.
func (c *Client) Flush(ctx context.Context) error {
	var outstanding []*entry
	c.mu.Lock()
	for _, l := range c.lanes {
		outstanding = append(outstanding, l.entries...)
	}
	c.mu.Unlock()
	for _, e := range outstanding {
		if _, err := e.Wait(ctx); !e.finished() {
			return err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.unreported
	c.unreported = nil
	return err
}

// entry is a record or a message in a lane.
type entry struct {
	Result
	record   *pb.Record
	message  *pb.OutgoingMessage
	size     int64
	async    bool
	accepted time.Time
	failure  error // Of the last attempt.
	inDoubt  bool  // An attempt may have written it.
}

func (c *Client) publish(ctx context.Context, topic string, record Record, e *entry) *Result {
	record.Traceparent = c.trace(ctx, record.Traceparent)
	e.record, e.size, e.failure = record.encode()
	return c.submit(ctx, topicDestination(topic, record.Partition), e)
}

func (c *Client) send(ctx context.Context, queue string, message Message, e *entry) *Result {
	message.Traceparent = c.trace(ctx, message.Traceparent)
	e.message, e.size, e.failure = message.encode()
	return c.submit(ctx, destination{name: queue, isQueue: true}, e)
}

func (c *Client) trace(ctx context.Context, given string) string {
	if given == "" && c.traceparent != nil {
		return c.traceparent(ctx)
	}
	return given
}

func (c *Client) submit(ctx context.Context, to destination, e *entry) *Result {
	e.done = make(chan struct{})
	err := e.failure
	if err == nil {
		err = c.enqueue(ctx, to, e)
	}
	if err != nil {
		c.fail(e, err)
	}
	return &e.Result
}

// resolve publishes the outcome. It drops the record, which a caller who keeps the Result would otherwise keep too.
func (e *entry) resolve(position Position, err error) {
	e.position, e.err, e.record, e.message = position, err, nil, nil
	close(e.done)
}

func (c *Client) fail(e *entry, cause error) {
	outcome := ErrNotWritten
	if e.inDoubt {
		outcome = ErrOutcomeUnknown
	}
	err := fmt.Errorf("%w: %w", outcome, cause)
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.async && c.unreported == nil {
		c.unreported = err
	}
	e.resolve(Position{}, err)
}
