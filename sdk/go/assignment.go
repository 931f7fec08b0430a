package tidemill

import (
	"context"
	"sync/atomic"
	"time"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// assignment is one period in which a member reads a partition. It outlives the stream.
type assignment struct {
	id        uint64
	partition topicPartition
	grant     []byte
	member    *membership
	changed   signal                  // Wakes its turn: committed has risen, the member is confirmed, or interrupted is set.
	ctx       context.Context         // For the handler.
	cancel    context.CancelCauseFunc // Nil without CancelOnLoss.
	outputs   *outputBuffer           // Nil unless the consumer transforms.

	// A turn uses these for each record, without the lock.
	processed   atomic.Int64
	interrupted atomic.Bool // No further call may start.

	// These belong to the turn while one runs. At other times, the dispatcher's mutex guards them.
	backlog     backlog
	history     failureHistory
	refused     *pb.RefusedOutput // The failure that replaces the next call for its record.
	awaitsStart bool              // OnAssigned is still to be called.

	// The dispatcher's mutex guards these.
	inbox               []arrival // Deliveries that have arrived during a turn.
	start               int64
	received            int64 // No call covers this offset or a later one.
	reported, committed int64
	deadLettersUntil    int64 // The broker's dead letters before this offset are counted.
	rewinds             uint64
	held                pb.PartitionAction // The PAUSE or BACK_OFF that no RESUME has followed.
	retryAt             time.Time
	timer               *time.Timer // For the end of a backoff, or of the wait for a list.
	ready               bool        // It is in the dispatcher's line.
	stale               bool        // The backlog is from a stream that has ended.
	paused              bool
	revoked             bool
	ended               bool
}

func (d *dispatcher) newAssignment(from *pb.PartitionAssignment) *assignment {
	partition := topicPartition{from.Topic, from.Partition}
	a := &assignment{
		id: from.Id, partition: partition, start: from.Offset, grant: from.Grant,
		member: d.member, changed: newSignal(), ctx: d.detached,
		backlog:  backlog{partition: partition, decodedUntil: from.Offset},
		received: from.Offset, reported: from.Offset, committed: from.Offset,
		refused: from.Refused, awaitsStart: d.config.OnAssigned != nil,
	}
	a.processed.Store(from.Offset)
	if d.transform != nil {
		a.outputs = &outputBuffer{byTopic: map[string]lastList{}}
	}
	if d.config.CancelOnLoss {
		a.ctx, a.cancel = context.WithCancelCause(d.detached)
	}
	return a
}

// markProcessed notes progress, and a transformation's outputs with it, without reporting it. Only a turn calls it.
func (a *assignment) markProcessed(offset int64) {
	if o := a.outputs; o != nil {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.keep(a.backlog.letters)
		a.backlog.letters = nil
	}
	if offset > a.processed.Load() {
		a.processed.Store(offset)
	}
}

// takeProgress returns the progress, and removes the outputs and dead letters that it newly covers.
func (a *assignment) takeProgress() (processed int64, outputs []*pb.OutputList, letters []*pb.GivenUpInput) {
	if o := a.outputs; o != nil {
		o.mu.Lock()
		defer o.mu.Unlock()
		outputs, letters = o.take()
	}
	return a.processed.Load(), outputs, letters
}

// update returns the update that is sent next, with the current progress in it.
// This method and the following ones need the dispatcher's mutex.
func (a *assignment) update() *pb.PartitionUpdate {
	update := a.member.openUpdate(a.id)
	var processed int64
	processed, update.Outputs, update.DeadLetters = a.takeProgress()
	a.member.unsent.Add(int64(outputWeight(update)))
	if processed > a.reported {
		update.Failing, a.reported = false, processed
	}
	// The start is not progress, and the broker refuses an offset that no delivery has reached.
	if processed > a.start {
		update.Processed = &processed
	}
	return update
}

func (a *assignment) reportProgress() {
	if !a.ended && a.processed.Load() > a.reported {
		a.update()
	}
}

// reportFailure reports a failure and the step that follows it. The record is nil unless the failure counts towards giving it up.
func (a *assignment) reportFailure(text string, next step, record *pb.FailedRecord) {
	if a.ended {
		return
	}
	update := a.update()
	update.Failures, update.Error, update.Failing = update.Failures+1, text, next == stepRetry
	if record == nil {
		return
	}
	if update.Failed.GetOffset() == record.Offset {
		record.Calls += update.Failed.GetCalls()
	}
	update.Failed = record
}

// hold drops the records, and leaves them on the broker until resume. No turn may be running.
func (a *assignment) hold(action pb.PartitionAction) {
	a.update().Action = action
	a.held, a.rewinds, a.inbox = action, a.rewinds+1, nil
	a.backlog.rewind()
}

// seek drops the records, and continues at another offset. Only a turn calls it, before the first record.
func (a *assignment) seek(offset int64) {
	a.update().Seek = &offset
	a.processed.Store(offset)
	a.start, a.received, a.reported = offset, offset, offset
	a.committed = min(a.committed, offset-1)
	a.rewinds++
	a.inbox, a.backlog = nil, backlog{partition: a.partition, decodedUntil: offset}
}

func (a *assignment) resume() {
	a.update().Action = pb.PartitionAction_PARTITION_ACTION_RESUME
	a.held = pb.PartitionAction_PARTITION_ACTION_UNSPECIFIED
}

// release confirms a revocation.
func (a *assignment) release() {
	a.update().Action = pb.PartitionAction_PARTITION_ACTION_RELEASE
	a.end()
}

func (a *assignment) end() {
	a.ended = true
	if a.cancel != nil {
		a.cancel(ErrPartitionLost)
	}
	if a.member.byPartition[a.partition] == a {
		delete(a.member.byPartition, a.partition)
	}
}

// restart forgets what was sent on a stream that has ended, so that the next one gets whatever still applies.
func (a *assignment) restart() {
	a.stale, a.inbox = true, nil
	a.reported, a.rewinds, a.held = a.committed, 0, pb.PartitionAction_PARTITION_ACTION_UNSPECIFIED
	if a.ended {
		a.release()
	}
	a.reportProgress()
}

func (a *assignment) hasUncommitted() bool { return a.processed.Load() > a.committed }
