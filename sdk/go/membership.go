package tidemill

import (
	"sync/atomic"
	"time"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// How long a confirmation allows calls to start. The member's session lasts a second longer.
const confirmationLifetime = 5 * time.Second

// membership is what a consumer keeps from one stream to the next. The dispatcher's mutex guards it.
type membership struct {
	// The assignments in it that have ended are releases that the broker has not confirmed yet.
	byID        map[uint64]*assignment
	byPartition map[topicPartition]*assignment
	token       []byte
	streams     uint64 // How many were opened.
	connected   bool   // The broker has accepted a stream, which has not ended.

	// Between two streams, the outbox collects the updates for the next one.
	outbox      []*pb.PartitionUpdate
	lastUpdates map[uint64]*pb.PartitionUpdate // Of each assignment in the outbox.
	commitNow   bool
	wake        signal // Of the sender.

	// A turn reads these before each call, without the lock.
	created        time.Time
	confirmedUntil atomic.Int64 // In nanoseconds since created.
	unsent         atomic.Int64 // The weight of the outputs in the outbox.
}

func newMembership() *membership {
	return &membership{
		byID: map[uint64]*assignment{}, byPartition: map[topicPartition]*assignment{},
		lastUpdates: map[uint64]*pb.PartitionUpdate{}, wake: newSignal(), created: time.Now(),
	}
}

func (m *membership) age() time.Duration { return time.Since(m.created) }

// isConfirmed takes the age instead of relying on a timer, which would be late after the process was frozen.
func (m *membership) isConfirmed(age time.Duration) bool { return int64(age) < m.confirmedUntil.Load() }

// openUpdate returns an unsent update that has no action yet. The broker applies an action after the progress, so nothing can be added to it.
// The same holds for a seek. An update with outputs is complete too, so that none outgrows a request.
func (m *membership) openUpdate(id uint64) *pb.PartitionUpdate {
	update := m.lastUpdates[id]
	if update == nil || update.Action != pb.PartitionAction_PARTITION_ACTION_UNSPECIFIED || update.Seek != nil || outputWeight(update) > 0 {
		update = &pb.PartitionUpdate{Assignment: id}
		m.outbox, m.lastUpdates[id] = append(m.outbox, update), update
		m.wake.raise()
	}
	return update
}

func (m *membership) takeOutbox() (updates []*pb.PartitionUpdate, commitNow bool) {
	updates, commitNow, m.outbox, m.commitNow = m.outbox, m.commitNow, nil, false
	clear(m.lastUpdates)
	m.unsent.Store(0)
	return updates, commitNow
}

func (m *membership) hasUncommitted() bool {
	for _, a := range m.byID {
		if a.hasUncommitted() {
			return true
		}
	}
	return false
}

// resumption returns what the next stream presents, and drops the outputs that its progress covers. If those were not committed,
// the broker assigns their partitions again.
func (m *membership) resumption() *pb.Resumption {
	m.streams++
	resumption := &pb.Resumption{Token: m.token, Stream: m.streams}
	for _, update := range m.outbox {
		update.Outputs, update.DeadLetters = nil, nil
	}
	m.unsent.Store(0)
	for _, a := range m.byID {
		processed, _, _ := a.takeProgress()
		resumption.Assignments = append(resumption.Assignments, &pb.ResumedAssignment{
			Id: a.id, Grant: a.grant, Processed: processed, Received: a.received, Revoked: a.revoked,
		})
	}
	return resumption
}

// disconnect follows the end of an accepted stream, and of its sender. Like the following methods, it needs the mutex.
func (d *dispatcher) disconnect() {
	m := d.member
	m.connected = false
	m.takeOutbox()
	m.confirmedUntil.Store(0)
	for _, a := range m.byID {
		a.restart()
		d.schedule(a)
	}
	m.commitNow = d.config.AtMostOnce
	d.advanceStop()
}

// endAssignments leaves them in byID, so that a stop can tell whether their progress was committed.
func (d *dispatcher) endAssignments() {
	for _, a := range d.member.byID {
		a.end()
		d.schedule(a)
	}
}

// mustResume reports whether a consumer that stops still needs its member.
func (d *dispatcher) mustResume() bool {
	for _, a := range d.busy {
		if !a.ended {
			return true
		}
	}
	return d.member.hasUncommitted()
}

func (d *dispatcher) wakeTurns() {
	for _, a := range d.busy {
		a.changed.raise()
	}
}

// apply applies a response, and returns the assignments whose records may repeat.
func (d *dispatcher) apply(response *pb.ConsumeStreamResponse) (lost []*assignment) {
	m, now := d.member, time.Now()
	// A response can still name an assignment that the client has released.
	change := func(id uint64, edit func(*assignment)) {
		if a := m.byID[id]; a != nil {
			edit(a)
			d.schedule(a)
		}
	}
	for _, assigned := range response.Assigned {
		a := d.newAssignment(assigned)
		m.byID[a.id], m.byPartition[a.partition] = a, a
		a.paused = d.client.pauses.has(d.config.Group, a.partition)
		d.schedule(a)
	}
	for _, delivery := range response.Deliveries {
		change(delivery.Assignment, func(a *assignment) {
			if delivery.DeadLetter {
				d.noteDeadLetter(a, delivery)
			}
			if delivery.Rewinds >= a.rewinds {
				a.inbox = append(a.inbox, arrival{delivery, now, countRecords(delivery)})
				a.received = max(a.received, delivery.NextOffset)
			}
		})
	}
	for _, committed := range response.Committed {
		change(committed.Assignment, func(a *assignment) {
			if committed.Offset <= a.processed.Load() { // A higher one is from before a seek.
				a.committed = max(a.committed, committed.Offset)
			}
			a.changed.raise()
		})
	}
	for _, id := range response.Revoked {
		change(id, func(a *assignment) { a.revoked = true })
	}
	for _, id := range response.Lost {
		change(id, func(a *assignment) {
			if !a.ended || a.hasUncommitted() {
				lost = append(lost, a)
			}
			a.end()
			delete(m.byID, id)
		})
	}
	for _, failure := range response.Failures {
		d.failures[topicPartition{failure.Topic, failure.Partition}] = failure
		d.wakeRunner()
	}
	if len(response.ResumeToken) > 0 {
		m.token = response.ResumeToken
	}
	if response.Confirmed {
		m.confirmedUntil.Store(int64(now.Sub(m.created) + confirmationLifetime))
		d.wakeTurns()
	}
	for _, id := range response.Released {
		delete(m.byID, id)
	}
	if d.exited {
		d.advanceStop() // It waits for the last commit.
	}
	return lost
}
