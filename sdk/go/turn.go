package tidemill

import (
	"sync/atomic"
	"time"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

const (
	// A turn ends with the first call that returns after this time. Its progress until then is reported even if that call blocks.
	turnLimit = 100 * time.Millisecond
	// From this failure of a record on, the partition's records wait on the broker, so that failing partitions cannot fill the window.
	backOffFrom = 5
)

// turn passes one delivery or one list to the handler. It returns the step that ended it, and the error that belongs to that step.
func (d *dispatcher) turn(a *assignment) (step, error) {
	var overdue atomic.Bool
	defer time.AfterFunc(turnLimit, func() {
		overdue.Store(true)
		d.mu.Lock()
		defer d.mu.Unlock()
		a.reportProgress()
	}).Stop()
	b := &a.backlog
	for deliveries := len(b.queue); ; {
		list, err := b.peek(d.listLimit(b.position(), &a.history), &d.notifier)
		if err != nil {
			return stepStop, err
		}
		if len(list) == 0 || a.interrupted.Load() || d.running.Err() != nil || d.config.AtMostOnce && !d.commitFirst(a) {
			return stepAdvance, nil
		}
		next, err := d.call(list, &a.history)
		if next == stepStop {
			d.stop() // The other runners need not wait for the report.
		}
		if err != nil {
			d.reportFailure(a, next, err)
		}
		if next == stepRetry && d.retriesFirst {
			d.awaitRetry(a, a.history.record.backoff.next(err))
			continue
		}
		if next != stepAdvance {
			return next, err
		}
		b.drop(len(list))
		a.markProcessed(b.position())
		if d.list != nil || len(b.queue) < deliveries || overdue.Load() {
			return stepAdvance, nil
		}
	}
}

// awaitRetry waits for a backoff, or until no call may follow it. It keeps the only runner, so no other record comes between the attempts.
func (d *dispatcher) awaitRetry(a *assignment, delay time.Duration) {
	for due := time.After(delay); !a.interrupted.Load(); {
		select {
		case <-a.changed:
		case <-due:
			return
		case <-d.running.Done():
			return
		}
	}
}

// commitFirst commits the decoded records before they are handled. It returns false if the assignment ends without the confirmation.
func (d *dispatcher) commitFirst(a *assignment) bool {
	end := a.backlog.decodedUntil
	d.mu.Lock()
	defer d.mu.Unlock()
	a.markProcessed(end)
	a.reportProgress()
	a.session.commitNow = true
	for a.committed < end && !a.ended {
		d.mu.Unlock()
		<-a.changed
		d.mu.Lock()
	}
	return a.committed >= end && d.detached.Err() == nil
}

func (d *dispatcher) reportFailure(a *assignment, next step, err error) {
	text := errorText(err)
	a.markProcessed(a.backlog.position())
	d.mu.Lock()
	defer d.mu.Unlock()
	a.reportFailure(text, next == stepRetry)
}

// endTurn takes the step that a turn has ended with, and frees the partition unless that step is a dead letter.
func (d *dispatcher) endTurn(a *assignment, next step, err error) {
	a.backlog.trim()
	a.markProcessed(a.backlog.position())
	d.mu.Lock()
	defer d.mu.Unlock()
	a.reportProgress()
	switch {
	case next == stepDeadLetter && !a.ended:
		d.goroutines.Go(func() { d.runDeadLetter(a) })
		return
	case next == stepRetry:
		failed := &a.history.record
		a.retryAt = time.Now().Add(failed.backoff.next(err))
		if failed.failures >= backOffFrom && !a.interrupted.Load() {
			a.hold(pb.PartitionAction_PARTITION_ACTION_BACK_OFF)
		}
	case next == stepStop && d.stopErr == nil:
		d.stopErr = err
		d.stop()
	case next == stepAbandon:
		d.stop()
	}
	delete(d.busy, a.partition)
	d.schedule(a)
	if successor := d.session.byPartition[a.partition]; successor != nil && successor != a {
		d.schedule(successor)
	}
	if d.running.Err() != nil {
		d.session.wake.raise() // The sender waits for the last turn.
	}
}

// runDeadLetter continues a turn without occupying a runner.
func (d *dispatcher) runDeadLetter(a *assignment) {
	next, err := d.publishDeadLetter(a.backlog.records[0], &a.history.record)
	if err != nil {
		d.reportFailure(a, next, err)
	} else {
		a.backlog.drop(1)
	}
	d.endTurn(a, next, err)
}
