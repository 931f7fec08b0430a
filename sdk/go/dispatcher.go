package tidemill

import (
	"context"
	"sync"
	"time"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// dispatcher gives the partitions of ConsumeStream turns at the handler.
//
// The goroutine that called Consume opens and reads the streams, and another writes to the current stream. Up to Concurrency
// runners start when there is work for them, and take the turns.
type dispatcher struct {
	*consumer
	running    context.Context // Ends when the consumer stops. No turn starts after that.
	stop       context.CancelFunc
	abort      context.CancelCauseFunc // Ends the current stream, and lets no other follow.
	goroutines sync.WaitGroup
	member     *membership

	mu       sync.Mutex
	line     []*assignment                         // Those that wait for a turn.
	busy     map[topicPartition]*assignment        // Those with a running turn or dead letter, also if they have ended.
	failures map[topicPartition]*pb.ConsumeFailure // For the callback, which needs a runner like a handler.
	runners  int
	idle     int       // Runners that wait for work, and have not been signalled.
	work     sync.Cond // Wakes them.
	finished bool      // No stream follows.
	stopErr  error     // The first reason for which a turn has stopped the consumer.
	exited   bool      // A runner has ended with runtime.Goexit, so the stream is cancelled instead of closed.

	awaitingCommit int         // Turns that wait for the broker before a call with AtMostOnce.
	leaveTimer     *time.Timer // Runs while a stopping consumer waits only for the broker.
}

// dispatch consumes until ctx ends or a retry cannot help. It waits for all handlers.
func (c *consumer) dispatch(ctx context.Context) error {
	d := &dispatcher{
		consumer: c, member: newMembership(),
		busy: map[topicPartition]*assignment{}, failures: map[topicPartition]*pb.ConsumeFailure{},
	}
	d.work.L = &d.mu
	d.running, d.stop = context.WithCancel(ctx)
	defer d.stop()
	// The streams outlive ctx, because they carry the last commit.
	streamCtx, abort := context.WithCancelCause(c.detached)
	defer abort(nil)
	d.abort = abort
	context.AfterFunc(d.running, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.advanceStop()
	})
	defer c.client.pauses.watch(d.applyPauses)()
	err := d.connect(streamCtx)
	d.mu.Lock()
	d.finished = true
	d.stopLeaveTimer()
	d.endAssignments()
	d.work.Broadcast()
	d.mu.Unlock()
	d.goroutines.Wait()

	d.mu.Lock()
	stopErr, uncommitted := d.stopErr, d.member.hasUncommitted()
	d.mu.Unlock()
	switch {
	case stopErr != nil:
		if err != nil && uncommitted {
			d.log.Warn("cannot commit the progress, so records may repeat", "group", d.config.Group, "error", err)
		}
		return stopped{stopErr}
	case d.canReopen(err) && !uncommitted:
		return nil // The last stream has broken, but there was nothing left to commit.
	}
	return err
}

func (d *dispatcher) applyPauses(where groupTopic, partitions []uint32) {
	if where.group != d.config.Group {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	refresh := func(a *assignment) {
		if a != nil && a.partition.topic == where.topic {
			a.paused = d.client.pauses.has(where.group, a.partition)
			d.schedule(a)
		}
	}
	for _, index := range partitions {
		refresh(d.member.byPartition[topicPartition{where.topic, index}])
	}
	if len(partitions) == 0 {
		for _, a := range d.member.byID {
			refresh(a)
		}
	}
}

// schedule must follow every change to an assignment. Like reconcile, wakeAfter and wakeRunner, it needs the mutex.
func (d *dispatcher) schedule(a *assignment) {
	if d.reconcile(a) && !a.ready {
		a.ready, d.line = true, append(d.line, a)
		d.wakeRunner()
	}
}

// reconcile tells the broker what an assignment's state requires, and reports whether it can take a turn now.
func (d *dispatcher) reconcile(a *assignment) bool {
	occupant := d.busy[a.partition]
	if a.stale && occupant != a {
		a.stale = false
		a.backlog.rewind()
	}
	a.interrupted.Store(a.ended || a.revoked || a.paused || a.stale)
	if occupant == a {
		if a.interrupted.Load() {
			a.changed.raise()
		}
		return false
	}
	if a.revoked && !a.ended && occupant == nil {
		a.release()
	}
	if a.ended || a.revoked {
		a.inbox = nil
		a.backlog.rewind()
		return false
	}
	if a.paused {
		if a.held != pb.PartitionAction_PARTITION_ACTION_PAUSE {
			a.hold(pb.PartitionAction_PARTITION_ACTION_PAUSE)
		}
		return false
	}
	if d.running.Err() != nil {
		return false
	}
	if d.wakeAfter(a, time.Until(a.retryAt)) {
		if a.history.record.failures >= backOffFrom && a.held == pb.PartitionAction_PARTITION_ACTION_UNSPECIFIED {
			a.hold(pb.PartitionAction_PARTITION_ACTION_BACK_OFF)
		}
		return false
	}
	if a.held != pb.PartitionAction_PARTITION_ACTION_UNSPECIFIED {
		a.resume()
	}
	for _, arrived := range a.inbox {
		if arrived.DeadLetter && arrived.Offset == a.history.record.position {
			a.history.record = failedRecord{}
		}
		a.backlog.add(arrived)
	}
	a.inbox = nil
	if occupant == nil && a.awaitsStart {
		return true
	}
	if occupant != nil || a.backlog.isEmpty() {
		return false
	}
	return !d.wakeAfter(a, a.backlog.listWait(d.listLimit(a.backlog.position(), &a.history), d.config.BatchWait))
}

// wakeAfter schedules an assignment again after a delay. It returns false if there is no delay.
func (d *dispatcher) wakeAfter(a *assignment, delay time.Duration) bool {
	switch {
	case delay <= 0:
		return false
	case a.timer != nil:
		a.timer.Reset(delay)
	default:
		a.timer = time.AfterFunc(delay, func() {
			d.mu.Lock()
			defer d.mu.Unlock()
			d.schedule(a)
		})
	}
	return true
}

func (d *dispatcher) wakeRunner() {
	if d.idle > 0 {
		d.idle--
		d.work.Signal()
	} else if d.runners < d.config.Concurrency {
		d.runners++
		d.goroutines.Go(d.runTurns)
	}
}

// runTurns is the loop of a runner.
func (d *dispatcher) runTurns() {
	for {
		switch a, failure := d.awaitWork(); {
		case a != nil:
			d.client.guard(func() {
				next, err := d.turn(a)
				d.endTurn(a, next, err)
			}, func(err error) {
				d.fail(err)
				d.endTurn(a, stepStop, err)
			})
		case failure != nil:
			d.client.guard(func() { d.unreadable(failure) }, d.fail)
		default:
			return
		}
	}
}

// fail stops the consumer because a handler or callback has not returned.
func (d *dispatcher) fail(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stopErr == nil {
		d.stopErr = err
	}
	d.exited = d.exited || err == errExited
	d.stop()
	d.advanceStop()
}

// awaitWork returns an assignment whose turn has begun, or a failure to report, or neither if the dispatcher has finished.
func (d *dispatcher) awaitWork() (*assignment, *pb.ConsumeFailure) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for !d.finished {
		for partition, failure := range d.failures {
			delete(d.failures, partition)
			return nil, failure
		}
		for len(d.line) > 0 {
			a := d.line[0]
			d.line[0], a.ready = nil, false
			d.line = d.line[1:]
			if d.reconcile(a) {
				d.busy[a.partition] = a
				return a, nil
			}
		}
		d.idle++
		d.work.Wait()
	}
	return nil, nil
}
