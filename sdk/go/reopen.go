package tidemill

import (
	"context"
	"errors"
	"time"
)

const creationLogInterval = 10 * time.Second

// reopener spaces out the streams of a consumer, reader, worker or transformation.
type reopener struct {
	client          *Client
	what            string
	waitForCreation bool
	backoff         backoff
	logAt           time.Time // From then on, the wait for creation is logged again.
}

// awaits reports whether err names a missing topic or queue that the caller wants to wait for.
func (r *reopener) awaits(err error) bool {
	return r.waitForCreation && hasCode(err, "UNKNOWN_TOPIC", "UNKNOWN_QUEUE")
}

func (r *reopener) canRetry(err error) bool { return isRetryable(err) || r.awaits(err) }

// pause waits until the stream that ended with err may be opened again. It returns false if ctx ends first.
func (r *reopener) pause(ctx context.Context, err error) bool {
	if isRenewal(err) {
		return ctx.Err() == nil
	}
	if !r.wait(ctx, err) {
		return false
	}
	r.client.counters.reconnects.Add(1)
	return true
}

// skipPause is like pause for a stream that has worked, and is opened again at once.
func (r *reopener) skipPause(ctx context.Context, err error) {
	r.backoff = backoff{}
	if !isRenewal(err) {
		r.client.log.WarnContext(ctx, "retrying: "+r.what, "error", err)
		r.client.counters.reconnects.Add(1)
	}
}

// wait logs err and waits for the next backoff. It returns false if ctx ends first.
func (r *reopener) wait(ctx context.Context, err error) bool {
	if !r.awaits(err) {
		return r.client.pause(ctx, &r.backoff, r.what, err)
	}
	if now := time.Now(); now.After(r.logAt) {
		r.client.log.WarnContext(ctx, "waiting for a topic or queue to be created: "+r.what, "error", err)
		r.logAt = now.Add(creationLogInterval)
	}
	return sleep(ctx, r.backoff.next(err))
}

func isRenewal(err error) bool {
	return errors.Is(err, &Error{Code: "NOT_READY", Subcode: "CONNECTION_RENEWED"})
}
