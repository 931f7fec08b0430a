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
// If ctx ends first, the outcome is unknown and the delivery continues. [Client.Flush] no longer reports this record.
func (r *Result) Wait(ctx context.Context) (Position, error) {
	r.shared.observe(r.index)
	if err := r.shared.wait(ctx, span{r.index, r.index + 1}); err != nil {
		return Position{}, err
	}
	return r.shared.get(r.index)
}

// ending calls the function that ends the record's span, if there is one, once the outcome is known.
func (r *Result) ending(end func(error)) *Result {
	if end == nil {
		return r
	}
	o := r.shared
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case !o.isKnown(r.index):
		if o.spans == nil {
			o.spans = map[int]func(error){}
		}
		o.spans[r.index] = end
	case r.index >= len(o.each): // The whole batch is confirmed.
		end(nil)
	default:
		end(o.each[r.index].err)
	}
	return r
}

// outcomes is the result that the records of a batch share. It does not refer to the records, so a kept Result does not keep them.
type outcomes struct {
	mu        sync.Mutex
	each      []outcome
	confirmed *pb.PublishBatchResponse // Has written all records. The first get turns it into each.
	prefix    int                      // This many first records have their outcome.
	waiters   map[span]chan struct{}
	awaited   map[int]bool        // The records for which Wait was called before their outcome was known.
	spans     map[int]func(error) // Of the traced records without an outcome.
}

type outcome struct {
	position Position
	err      error
	known    bool
	observe  func() // Withdraws a failure from those that Flush reports.
}

// span is either one record of a batch, or its first records.
type span struct{ from, to int }

var alreadyDone = func() chan struct{} {
	done := make(chan struct{})
	close(done)
	return done
}()

// isKnown needs the mutex.
func (o *outcomes) isKnown(index int) bool {
	return index < o.prefix || index < len(o.each) && o.each[index].known
}

// observe notes that the program looks at a record's outcome.
func (o *outcomes) observe(index int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.isKnown(index) {
		if o.awaited == nil {
			o.awaited = map[int]bool{}
		}
		o.awaited[index] = true
	} else if index < len(o.each) && o.each[index].observe != nil {
		o.each[index].observe()
		o.each[index].observe = nil
	}
}

func (o *outcomes) done(records span) <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	if records.to <= o.prefix || records.to == records.from+1 && o.isKnown(records.from) {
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
	for _, end := range o.spans {
		end(nil)
	}
	o.spans = nil
	for records := range o.waiters {
		o.wake(records)
	}
}

// set resolves one record that is written.
func (o *outcomes) set(index int, position Position) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.resolve(index, outcome{position: position, known: true})
}

// fail resolves one record with an error. That is added to the failures, unless they are nil or the program waits for it.
func (o *outcomes) fail(index int, err error, failures *unobserved) {
	o.mu.Lock()
	defer o.mu.Unlock()
	failed := outcome{err: err, known: true}
	if failures != nil && !o.awaited[index] {
		failed.observe = failures.add(err)
	}
	o.resolve(index, failed)
}

func (o *outcomes) resolve(index int, result outcome) {
	if end := o.spans[index]; end != nil {
		end(result.err)
		delete(o.spans, index)
	}
	for len(o.each) <= index {
		o.each = append(o.each, outcome{})
	}
	o.each[index] = result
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
