package tidemill

import (
	"context"
	"fmt"
)

// Publish writes a record to a topic and waits until it is durable. Concurrent calls share requests.
// Its errors are those of [Result.Wait].
func (c *Client) Publish(ctx context.Context, topic string, record Record) (Position, error) {
	return c.publish(ctx, topic, &record, false).Wait(ctx)
}

// PublishAsync copies a record and publishes it in the background, after the earlier ones. It blocks only while the client
// holds 32 MiB of records, and ctx limits only that wait. A topic that holds less than 1 MiB is exempt, up to 64 MiB in total.
// Check the Result, or the error of [Client.Flush].
func (c *Client) PublishAsync(ctx context.Context, topic string, record Record) *Result {
	return c.publish(ctx, topic, &record, true)
}

// Send is like [Client.Publish], for a queue.
func (c *Client) Send(ctx context.Context, queue string, message Message) (Position, error) {
	return c.send(ctx, queue, &message, false).Wait(ctx)
}

// SendAsync is like [Client.PublishAsync], for a queue.
func (c *Client) SendAsync(ctx context.Context, queue string, message Message) *Result {
	return c.send(ctx, queue, &message, true)
}

// Flush waits for the outcome of every record and message that the client has accepted so far.
// It returns the first failure of an asynchronous call since the previous Flush.
func (c *Client) Flush(ctx context.Context) error {
	accepted := map[*outcomes]int{}
	c.mu.Lock()
	for _, l := range c.lanes {
		for _, b := range l.batches {
			accepted[b.outcomes] = len(b.entries)
		}
	}
	c.mu.Unlock()
	for shared, count := range accepted {
		if err := shared.wait(ctx, span{0, count}); err != nil {
			return err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.unreported
	c.unreported = nil
	return err
}

func (c *Client) publish(ctx context.Context, topic string, record *Record, async bool) *Result {
	record.Traceparent = c.trace(ctx, record.Traceparent)
	it, err := record.item()
	if err != nil {
		return c.refuse(err, async)
	}
	return c.submit(ctx, topicDestination(topic, record.Partition), &it, async)
}

func (c *Client) send(ctx context.Context, queue string, message *Message, async bool) *Result {
	message.Traceparent = c.trace(ctx, message.Traceparent)
	it, err := message.item()
	if err != nil {
		return c.refuse(err, async)
	}
	return c.submit(ctx, destination{name: queue, isQueue: true}, &it, async)
}

func (c *Client) trace(ctx context.Context, given string) string {
	if given == "" && c.traceparent != nil {
		return c.traceparent(ctx)
	}
	return given
}

func (c *Client) submit(ctx context.Context, to destination, it *item, async bool) *Result {
	result, err := c.enqueue(ctx, to, it, async)
	if err != nil {
		return c.refuse(err, async)
	}
	return result
}

// refuse returns the Result of a record that was not accepted.
func (c *Client) refuse(cause error, async bool) *Result {
	result := &Result{shared: &outcomes{}}
	result.shared.set(0, Position{}, c.failedWrite(cause, false, async))
	return result
}

// failedWrite returns the error of a record, and keeps it for Flush if the call was asynchronous.
func (c *Client) failedWrite(cause error, inDoubt, async bool) error {
	kind := ErrNotWritten
	if inDoubt {
		kind = ErrOutcomeUnknown
	}
	err := fmt.Errorf("%w: %w", kind, cause)
	c.mu.Lock()
	defer c.mu.Unlock()
	if async && c.unreported == nil {
		c.unreported = err
	}
	return err
}
