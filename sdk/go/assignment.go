package tidemill

import (
	"sync/atomic"
	"time"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// assignment is one period in which a stream reads a partition.
type assignment struct {
	id        uint64
	partition topicPartition
	start     int64
	session   *session
	changed   signal // Wakes its turn: committed has risen, or interrupted is set.

	// A turn uses these for each record, without the lock.
	processed   atomic.Int64
	interrupted atomic.Bool // No further call may start.

	// These belong to the turn while one runs. At other times, the dispatcher's mutex guards them.
	backlog backlog
	history failureHistory

	// The dispatcher's mutex guards these.
	inbox               []arrival // Deliveries that have arrived during a turn.
	reported, committed int64
	rewinds             uint64
	held                pb.PartitionAction // The PAUSE or BACK_OFF that no RESUME has followed.
	retryAt             time.Time
	timer               *time.Timer // For the end of a backoff, or of the wait for a list.
	ready               bool        // It is in the dispatcher's line.
	paused              bool
	revoked             bool
	ended               bool
}

func newAssignment(s *session, from *pb.PartitionAssignment) *assignment {
	partition := topicPartition{from.Topic, from.Partition}
	a := &assignment{
		id: from.Id, partition: partition, start: from.Offset, session: s, changed: newSignal(),
		backlog: backlog{partition: partition, decodedUntil: from.Offset}, reported: from.Offset, committed: from.Offset,
	}
	a.processed.Store(from.Offset)
	return a
}

// markProcessed notes progress without reporting it. Only a turn calls it.
func (a *assignment) markProcessed(offset int64) {
	if offset > a.processed.Load() {
		a.processed.Store(offset)
	}
}

// update returns the update that the session sends next, with the current progress in it.
// This method and the following ones need the dispatcher's mutex.
func (a *assignment) update() *pb.PartitionUpdate {
	update, processed := a.session.openUpdate(a.id), a.processed.Load()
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

func (a *assignment) reportFailure(text string, failing bool) {
	if !a.ended {
		update := a.update()
		update.Failures, update.Error, update.Failing = update.Failures+1, text, failing
	}
}

// hold drops the records, and leaves them on the broker until resume. No turn may be running.
func (a *assignment) hold(action pb.PartitionAction) {
	a.update().Action = action
	a.held, a.rewinds, a.inbox = action, a.rewinds+1, nil
	a.backlog.rewind()
}

func (a *assignment) resume() {
	a.update().Action = pb.PartitionAction_PARTITION_ACTION_RESUME
	a.held = pb.PartitionAction_PARTITION_ACTION_UNSPECIFIED
}

// release confirms a revocation.
func (a *assignment) release() {
	a.update().Action = pb.PartitionAction_PARTITION_ACTION_RELEASE
	a.session.releasedProgress = a.session.releasedProgress || a.hasUncommitted()
	a.session.remove(a)
}

func (a *assignment) hasUncommitted() bool { return a.processed.Load() > a.committed }
