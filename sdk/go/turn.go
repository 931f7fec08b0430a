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
	// Reading the clock would slow the fastest handlers by a tenth. So while two readings are within fastInterval, fastCalls calls
	// need no new one. If one of those is slow, turnLimit ends the turn.
	fastInterval = 20 * time.Microsecond
	fastCalls    = 15
)

// reading is a turn's last look at the clock.
type reading struct {
	age       time.Duration // Of the membership.
	callsLeft int
}

// turn passes one delivery or one list to the handler. It returns the step that ended it, and the error that belongs to that step.
func (d *dispatcher) turn(a *assignment) (step, error) {
	if a.awaitsStart {
		return d.chooseStart(a)
	}
	var overdue atomic.Bool
	defer time.AfterFunc(turnLimit, func() {
		overdue.Store(true)
		d.report(a)
	}).Stop()
	b, clock := &a.backlog, reading{}
	for deliveries := len(b.queue); ; {
		list, err := b.peek(d.listLimit(b.position(), &a.history), &d.notifier)
		if err != nil {
			return stepStop, err
		}
		if len(list) == 0 || !d.awaitConfirmation(a, &clock) || d.config.AtMostOnce && !d.commitFirst(a) {
			return stepAdvance, nil
		}
		next, err := d.call(a, list)
		if next == stepStop {
			d.stop() // The other runners need not wait for the report.
		}
		if err != nil {
			d.reportFailedCall(a, list, next, err)
		}
		if next == stepDeadLetter && a.outputs != nil {
			d.stageDeadLetter(a, list[0])
		} else if next != stepAdvance {
			return next, err
		}
		if a.outputs != nil && a.outputs.isFull() {
			d.report(a)
		}
		b.drop(len(list))
		a.markProcessed(b.position())
		if d.list != nil || len(b.queue) < deliveries || overdue.Load() {
			return stepAdvance, nil
		}
	}
}

func (d *dispatcher) report(a *assignment) {
	d.mu.Lock()
	defer d.mu.Unlock()
	a.reportProgress()
}

// chooseStart is the turn that calls OnAssigned.
func (d *dispatcher) chooseStart(a *assignment) (step, error) {
	if !d.awaitConfirmation(a, &reading{}) {
		return stepAdvance, nil
	}
	start := a.processed.Load()
	offset, err := d.config.OnAssigned(a.ctx, a.partition.topic, a.partition.index, start)
	switch {
	case a.ctx.Err() != nil:
		return stepAbandon, nil
	case err != nil:
		return stepStop, err
	case offset < 0:
		return stepStop, invalid("invalid offset %d from OnAssigned: it must not be negative", offset)
	}
	a.awaitsStart = false
	d.mu.Lock()
	defer d.mu.Unlock()
	if offset != start && !a.ended {
		a.seek(offset)
	}
	return stepAdvance, nil
}

// awaitConfirmation waits while another member may have the partition, or too many outputs are unsent.
// It returns false if no call may start.
func (d *dispatcher) awaitConfirmation(a *assignment, last *reading) bool {
	for !a.interrupted.Load() && d.running.Err() == nil {
		if last.callsLeft > 0 {
			last.callsLeft--
			return true
		}
		if age := d.member.age(); d.member.isConfirmed(age) && d.member.unsent.Load() < maxUnsentWeight {
			if age-last.age < fastInterval {
				last.callsLeft = fastCalls
			}
			last.age = age
			return true
		}
		select {
		case <-a.changed:
		case <-d.running.Done():
		}
	}
	return false
}

// commitFirst commits the decoded records before they are handled. It returns false if the assignment is lost first.
func (d *dispatcher) commitFirst(a *assignment) bool {
	end := a.backlog.decodedUntil
	d.mu.Lock()
	defer d.mu.Unlock()
	a.markProcessed(end)
	a.reportProgress()
	d.member.commitNow = true
	d.awaitingCommit++
	d.advanceStop()
	for !a.ended && (a.committed < end || !d.member.isConfirmed(d.member.age())) {
		d.mu.Unlock()
		<-a.changed
		d.mu.Lock()
	}
	d.awaitingCommit--
	d.advanceStop()
	return !a.ended && d.detached.Err() == nil
}

func (d *dispatcher) reportFailedCall(a *assignment, list []ConsumedRecord, next step, err error) {
	var record *pb.FailedRecord
	// A record that is processed or about to become a dead letter need not be given up by the broker.
	if !d.config.AtMostOnce && (next == stepRetry || next == stepStop) {
		record = &pb.FailedRecord{Offset: list[0].Position, Calls: 1}
	}
	d.reportFailure(a, next, err, record)
}

func (d *dispatcher) reportFailure(a *assignment, next step, err error, record *pb.FailedRecord) {
	text := errorText(err)
	a.markProcessed(a.backlog.position())
	d.mu.Lock()
	defer d.mu.Unlock()
	a.reportFailure(text, next, record)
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
		d.startDeadLetter(a)
		return
	case next == stepRetry:
		a.retryAt = time.Now().Add(a.history.record.backoff.next(err))
	case next == stepStop && d.stopErr == nil:
		d.stopErr = err
		d.stop()
	case next == stepAbandon && d.detached.Err() != nil:
		d.stop()
	}
	delete(d.busy, a.partition)
	d.schedule(a)
	if successor := d.member.byPartition[a.partition]; successor != nil && successor != a {
		d.schedule(successor)
	}
	d.advanceStop()
}

// startDeadLetter occupies the partition like a turn, but no runner. It needs the mutex.
func (d *dispatcher) startDeadLetter(a *assignment) {
	d.busy[a.partition] = a
	d.goroutines.Go(func() {
		next, err := d.publishDeadLetter(a.backlog.records[0], &a.history.record)
		if err != nil {
			d.reportFailure(a, next, err, nil)
		} else {
			a.backlog.drop(1)
		}
		d.endTurn(a, next, err)
	})
}
