package tidemill

import (
	"context"
	"errors"
	"slices"
	"time"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// How long one call of a handler can hold up a rebalance.
const revokeTimeout = 5 * time.Minute

// stopped carries an error that ends a consumer, such as the handler's after Stop. It does not unwrap, so it is never retried.
type stopped struct{ error }

// handlers has one of the kinds of handler.
type handlers struct {
	single    func(context.Context, ConsumedRecord) error
	list      func(context.Context, []ConsumedRecord) error
	transform func(context.Context, ConsumedRecord) ([]Output, error)
}

// consumer has the rules for calling a handler. A dispatcher applies them to ConsumeStream.
type consumer struct {
	handlers
	notifier
	client   *Client
	config   ConsumeConfig   // With its defaults.
	detached context.Context // Has the caller's values, and ends only at the time limit of closing.
	streams  reopener
}

func (c *Client) newConsumer(ctx context.Context, config ConsumeConfig, h handlers) *consumer {
	return &consumer{
		handlers: h, notifier: notifier{c.log, config.OnGap, config.OnUnreadable},
		client: c, config: config.withDefaults(), detached: c.detach(ctx),
		streams: reopener{client: c, what: "consume as " + config.Group, waitForCreation: config.WaitForCreation},
	}
}

func (c *consumer) run(ctx context.Context) error {
	if err := c.checkDeadLetterTopic(ctx); err != nil || ctx.Err() != nil {
		return err
	}
	return c.dispatch(ctx)
}

func (c *consumer) canReopen(err error) bool {
	return c.streams.canRetry(err) || hasCode(err, "FENCED_MEMBER", "UNKNOWN_MEMBER")
}

func (c *consumer) request() *pb.ConsumeRequest {
	return &pb.ConsumeRequest{
		Topics: c.config.Topics, Pattern: c.config.Pattern, Group: c.config.Group, StartAt: c.config.Start.at,
		Instance: c.config.Instance, MemberName: c.config.Name,
		ReportFailures: true, RevokeTimeoutMs: uint32(revokeTimeout.Milliseconds()), AllowRenewal: true,
	}
}

// streamError converts the end of a stream. An instance that was replaced must stop, or the two would replace each other for ever.
func (c *consumer) streamError(err error) error {
	failure := c.client.convert(err)
	if c.config.Instance != "" && failure.Code == "FENCED_MEMBER" {
		return stopped{failure}
	}
	return failure
}

// step is what follows a call of the handler.
type step int

const (
	stepAdvance    step = iota // The records are processed.
	stepSplit                  // Pass them again, one at a time.
	stepRetry                  // Try the record again after a backoff.
	stepDeadLetter             // Publish its dead letter.
	stepStop                   // Stop the consumer with the error.
	stepAbandon                // The call was cancelled, so its result does not count.
)

// failureHistory is what a consumer remembers about the failures in one partition. It names records by their positions, so that it
// stays valid when they are dropped and delivered again.
type failureHistory struct {
	singlyUntil int64 // The records before this position were in a list that failed.
	record      failedRecord
}

type failedRecord struct {
	position int64
	attempts int   // Calls of the handler.
	failures int   // Of the handler and of the dead letter.
	err      error // The handler's last one.
	givenUp  bool  // The record is due to become a dead letter.
	backoff  backoff
}

// listLimit returns the longest list that may start at a position.
func (c *consumer) listLimit(position int64, history *failureHistory) int {
	if c.list == nil || position < history.singlyUntil {
		return 1
	}
	return c.config.BatchSize
}

// call passes records to the handler. It returns the next step, and the handler's error.
func (c *consumer) call(a *assignment, records []ConsumedRecord) (step, error) {
	ctx, history := a.ctx, &a.history
	if failed := &history.record; failed.givenUp {
		if failed.position == records[0].Position {
			return stepDeadLetter, nil
		}
		c.warnOfGoneRecord(records[0], failed.position)
		*failed = failedRecord{}
	}
	err := c.client.invoke(len(records), func() error {
		if c.transform != nil {
			return c.callTransform(a, records[0])
		}
		if c.list == nil {
			return c.single(ctx, records[0])
		}
		return c.list(ctx, slices.Clone(records)) // The handler may keep or reorder its list.
	})
	if ctx.Err() != nil {
		if a.outputs != nil {
			a.outputs.unstage()
		}
		return stepAbandon, nil // A handler that returns after it was cancelled may not have done its work.
	}
	if err == nil {
		if history.record.attempts > 0 {
			// The cause was temporary, so the remaining records form a list again.
			*history = failureHistory{}
		}
		return stepAdvance, nil
	}
	return c.decide(records, history, err), err
}

// decide chooses the step after a failure of the handler.
func (c *consumer) decide(records []ConsumedRecord, history *failureHistory, err error) step {
	first, failed := records[0], &history.record
	if !c.config.AtMostOnce {
		history.singlyUntil = max(history.singlyUntil, records[len(records)-1].Position+1)
		if len(records) > 1 {
			c.warn("retrying each record: the handler failed for a list", first, "records", len(records), "error", err)
			return stepSplit
		}
	}
	if failed.position != first.Position {
		*failed = failedRecord{position: first.Position}
	}
	failed.attempts++
	failed.failures++
	failed.err = err
	action := Retry
	if c.config.OnFailure != nil {
		action = c.config.OnFailure(first, err, failed.attempts)
	}
	next, text := stepRetry, "retrying: the handler failed"
	switch {
	case action == Stop:
		next = stepStop
	case action == Skip || c.config.AtMostOnce:
		next, text, *failed = stepAdvance, "the handler failed, and is not retried", failedRecord{}
	case c.config.DeadLetterTopic == "":
	case isRejection(err) || c.config.MaxAttempts != 0 && failed.attempts >= c.config.MaxAttempts:
		failed.givenUp = true
		return stepDeadLetter
	}
	if c.config.OnFailure == nil {
		c.warn(text, first, "error", err)
	}
	return next
}

func isRejection(err error) bool {
	v, ok := errors.AsType[*verdict](err)
	return ok && v.reject
}

func (c *consumer) warn(text string, r ConsumedRecord, more ...any) {
	if r.Position != r.Offset {
		more = append([]any{"position", r.Position}, more...)
	}
	c.log.Warn(text, append([]any{"topic", r.Topic, "partition", r.Partition, "offset", r.Offset}, more...)...)
}
