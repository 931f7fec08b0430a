package tidemill

import (
	"context"
	"fmt"
	"sync"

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
	shared *outcomes
	index  int
}

// Done returns a channel that is closed when the outcome is known.
func (r *Result) Done() <-chan struct{} { return r.shared.done(span{r.index, r.index + 1}) }

// Wait returns the outcome. An error matches either [ErrNotWritten] or [ErrOutcomeUnknown].
// If ctx ends first, the outcome is unknown and the delivery continues.
func (r *Result) Wait(ctx context.Context) (Position, error) {
	if err := r.shared.wait(ctx, span{r.index, r.index + 1}); err != nil {
		return Position{}, err
	}
	return r.shared.get(r.index)
}

// outcomes is the result that the records of a batch share. It does not refer to the records, so a kept Result does not keep them.
type outcomes struct {
	mu        sync.Mutex
	each      []outcome
	confirmed *pb.PublishBatchResponse // Has written all records. The first get turns it into each.
	prefix    int                      // This many first records have their outcome.
	waiters   map[span]chan struct{}
}

type outcome struct {
	position Position
	err      error
	known    bool
}

// span is either one record of a batch, or its first records.
type span struct{ from, to int }

var alreadyDone = func() chan struct{} {
	done := make(chan struct{})
	close(done)
	return done
}()

func (o *outcomes) done(records span) <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	if records.to <= o.prefix || records.to == records.from+1 && records.from < len(o.each) && o.each[records.from].known {
		return alreadyDone
	}
	if o.waiters == nil {
		o.waiters = map[span]chan struct{}{}
	}
	if o.waiters[records] == nil {
		o.waiters[records] = make(chan struct{})
	}
	return o.waiters[records]
}

func (o *outcomes) wait(ctx context.Context, records span) error {
	done := o.done(records)
	select {
	case <-done:
	case <-ctx.Done():
		if !isClosed(done) {
			return fmt.Errorf("%w: %w", ErrOutcomeUnknown, ctx.Err())
		}
	}
	return nil
}

// get returns an outcome that is known.
func (o *outcomes) get(index int) (Position, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.confirmed != nil {
		for _, reply := range expandRuns(o.confirmed, o.prefix) {
			o.each = append(o.each, outcome{position: reply.position, known: true})
		}
		o.confirmed = nil
	}
	if index >= len(o.each) {
		return Position{}, fmt.Errorf("%w: %w", ErrOutcomeUnknown, incompleteResponse())
	}
	return o.each[index].position, o.each[index].err
}

// confirm resolves all records of the batch at once.
func (o *outcomes) confirm(response *pb.PublishBatchResponse, count int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.confirmed, o.prefix = response, count
	for records := range o.waiters {
		o.wake(records)
	}
}

// set resolves one record.
func (o *outcomes) set(index int, position Position, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.each) <= index {
		o.each = append(o.each, outcome{})
	}
	o.each[index] = outcome{position, err, true}
	o.wake(span{index, index + 1})
	for o.prefix < len(o.each) && o.each[o.prefix].known {
		o.prefix++
		o.wake(span{0, o.prefix})
	}
}

func (o *outcomes) wake(records span) {
	if done := o.waiters[records]; done != nil {
		close(done)
		delete(o.waiters, records)
	}
}
