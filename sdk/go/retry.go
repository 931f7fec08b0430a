package tidemill

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc"
)

const (
	minBackoff = 50 * time.Millisecond
	maxBackoff = 2 * time.Second
	// A broker retries a request for up to 30 seconds. The rest is for the transfer.
	attemptTimeout = time.Minute
	// How long a commit or the settlement of a message is retried. It also limits the wait for them while stopping.
	settleTimeout = 30 * time.Second
)

// backoff spaces out retries. Its zero value starts at minBackoff.
type backoff struct{ ceiling time.Duration }

// backoffAfter returns the state that follows this many retries.
func backoffAfter(retries int) backoff { return backoff{minBackoff << min(retries, 6)} }

// next returns the delay before the retry that follows err.
func (b *backoff) next(err error) time.Duration {
	b.ceiling = min(2*max(b.ceiling, minBackoff), maxBackoff)
	delay := b.ceiling/2 + rand.N(b.ceiling/2)
	if e, ok := errors.AsType[*Error](err); ok {
		return max(delay, e.RetryAfter)
	}
	return delay
}

// limitNext keeps the next delay below limit, unless the broker asks for more.
func (b *backoff) limitNext(limit time.Duration) { b.ceiling = min(b.ceiling, limit/2) }

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, delay time.Duration) bool {
	select {
	case <-time.After(delay):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// pause logs a failure and waits for its retry. It returns false if ctx ends first.
func (c *Client) pause(ctx context.Context, b *backoff, what string, err error) bool {
	if ctx.Err() != nil {
		return false
	}
	c.log.WarnContext(ctx, "retrying: "+what, "error", err)
	return sleep(ctx, b.next(err))
}

// rpc is a unary method of a stub.
type rpc[Request, Response any] = func(context.Context, Request, ...grpc.CallOption) (Response, error)

// retry repeats a request until it succeeds, a retry cannot help, or ctx ends. Its error is an *Error, which also matches
// the context's error in the last case.
func (c *Client) retry[Request, Response any](
	ctx context.Context, what string, method rpc[Request, Response], request Request,
) (Response, error) {
	var failure *Error
	for b := (backoff{}); ; {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		response, err := method(attempt, request)
		cancel()
		if err == nil {
			return response, nil
		}
		// The cancellation at the time limit of closing would hide why the earlier attempts failed.
		if failure == nil || c.abandoned.Err() == nil {
			failure = c.convert(err)
		}
		if !failure.Retryable {
			return response, failure
		}
		if !c.pause(ctx, &b, what, failure) {
			return response, fmt.Errorf("%w: %w", ctx.Err(), failure)
		}
	}
}
