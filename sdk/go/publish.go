package tidemill

import (
	"context"
	"fmt"
	"maps"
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
// If asynchronous calls have failed since the previous Flush, and [Result.Wait] was not called for them,
// it returns the first of those errors with their number.
func (c *Client) Flush(ctx context.Context) error {
	c.mu.Lock()
	accepted := maps.Clone(c.direct)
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
	return c.unobserved.take()
}

func (c *Client) publish(ctx context.Context, topic string, record *Record, async bool) (result *Result) {
	end := c.startSpan(ctx, topic, &record.Headers, &record.Traceparent)
	to := topicDestination(topic, record.Partition)
	if it, err := record.item(); err != nil {
		result = c.refuse(err, async)
	} else if record.IdempotencyKey != "" {
		result = c.submitDirect(ctx, to, []item{it}, record.IdempotencyKey, async)
	} else {
		result = c.submit(ctx, to, &it, async)
	}
	return result.ending(end)
}

func (c *Client) send(ctx context.Context, queue string, message *Message, async bool) *Result {
	end := c.startSpan(ctx, queue, &message.Headers, &message.Traceparent)
	it, err := message.item()
	if err != nil {
		return c.refuse(err, async).ending(end)
	}
	return c.submit(ctx, destination{name: queue, isQueue: true}, &it, async).ending(end)
}

// submit waits for room and copies the item into its lane.
func (c *Client) submit(ctx context.Context, to destination, it *item, async bool) (result *Result) {
	if err := c.admit(ctx, to, it.size, func() { result = c.laneTo(to).add(it, async) }); err != nil {
		return c.refuse(err, async)
	}
	return result
}

// admit waits for room, and then calls accept with the client's mutex unless the client is closed.
func (c *Client) admit(ctx context.Context, to destination, size int64, accept func()) error {
	if err := c.room.acquire(ctx, to, size); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if abandoned := c.abandoned.Err() != nil; abandoned || c.closed {
		c.room.release(to, size)
		if abandoned {
			return c.limitError("the record was not accepted")
		}
		return ErrClosed
	}
	accept()
	return nil
}

// refuse returns the Result of a record that was not accepted.
func (c *Client) refuse(cause error, async bool) *Result {
	result := &Result{shared: &outcomes{}}
	c.fail(result.shared, 0, failedWrite(cause, false), async)
	return result
}

// fail resolves a record with an error, and keeps that for Flush if the call was asynchronous.
func (c *Client) fail(shared *outcomes, index int, err error, async bool) {
	if async {
		shared.fail(index, err, &c.unobserved)
	} else {
		shared.fail(index, err, nil)
	}
}

// countFailure returns the error of an accepted record: the cause, or else the time limit of closing with the last failure.
func (c *Client) countFailure(cause, last error, inDoubt bool) error {
	if c.abandoned.Err() != nil {
		detail := "the record was not confirmed"
		if last != nil {
			detail = "the last error was: " + last.Error()
		}
		cause = c.limitError(detail)
		c.mu.Lock()
		if inDoubt {
			c.cutShort.unknown++
		} else {
			c.cutShort.notWritten++
		}
		c.mu.Unlock()
	}
	c.counters.publishFailures.Add(1)
	return failedWrite(cause, inDoubt)
}

func failedWrite(cause error, inDoubt bool) error {
	kind := ErrNotWritten
	if inDoubt {
		kind = ErrOutcomeUnknown
	}
	return fmt.Errorf("%w: %w", kind, cause)
}
