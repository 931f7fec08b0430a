package tidemill

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

const (
	// How long a stopping consumer waits for the broker's last commit.
	leaveTimeout = 15 * time.Second
	// Even with an error text in each, a request stays small.
	maxUpdates = 1000
)

var errOlderBroker = errors.New("the broker lacks ConsumeStream")

// openConsumeStream opens a stream and waits until the broker accepts it with its first response.
func (c *Client) openConsumeStream(
	ctx context.Context, start *pb.ConsumeStreamStart,
) (stream pb.Messages_ConsumeStreamClient, first *pb.ConsumeStreamResponse, err error) {
	start.BatchCodecs = batchCodecs
	if stream, err = c.messages.ConsumeStream(ctx); err == nil {
		err = sendOn(stream, &pb.ConsumeStreamRequest{Start: start})
	}
	if err == nil {
		first, err = stream.Recv()
	}
	if isUnimplemented(err) {
		err = errOlderBroker
	}
	return stream, first, err
}

// sendOn returns nil if the broker has ended the stream, because only Recv returns the reason for that.
func sendOn(stream pb.Messages_ConsumeStreamClient, request *pb.ConsumeStreamRequest) error {
	if err := stream.Send(request); err != io.EOF {
		return err
	}
	return nil
}

// session is the state of one ConsumeStream of a group. The dispatcher's mutex guards it.
type session struct {
	byID        map[uint64]*assignment
	byPartition map[topicPartition]*assignment
	outbox      []*pb.PartitionUpdate
	lastUpdates map[uint64]*pb.PartitionUpdate // Of each assignment in the outbox.
	commitNow   bool
	wake        signal // Of the sender.
	leaving     bool   // The last progress is reported.
	// An assignment was released before its progress was committed, and only an orderly end of the stream confirms that.
	releasedProgress bool
}

func newSession() *session {
	return &session{
		byID: map[uint64]*assignment{}, byPartition: map[topicPartition]*assignment{},
		lastUpdates: map[uint64]*pb.PartitionUpdate{}, wake: newSignal(),
	}
}

// openUpdate returns an unsent update that has no action yet. The broker applies an action last, so nothing can be added after one.
func (s *session) openUpdate(id uint64) *pb.PartitionUpdate {
	update := s.lastUpdates[id]
	if update == nil || update.Action != pb.PartitionAction_PARTITION_ACTION_UNSPECIFIED {
		update = &pb.PartitionUpdate{Assignment: id}
		s.outbox, s.lastUpdates[id] = append(s.outbox, update), update
		s.wake.raise()
	}
	return update
}

func (s *session) remove(a *assignment) {
	a.ended = true
	delete(s.byID, a.id)
	if s.byPartition[a.partition] == a {
		delete(s.byPartition, a.partition)
	}
}

func (s *session) hasUncommitted() bool {
	for _, a := range s.byID {
		if a.hasUncommitted() {
			return true
		}
	}
	return s.releasedProgress
}

// connect opens one stream after another, until the consumer stops or a retry cannot help. The end of ctx cancels them.
func (d *dispatcher) connect(ctx context.Context) error {
	for {
		err := d.serve(ctx)
		if err == nil || d.running.Err() != nil || !d.canReopen(err) {
			return err
		}
		if !d.streams.pause(d.running, err) {
			return nil
		}
	}
}

// serve reads one stream until it ends. It returns nil if the consumer has stopped in order.
func (d *dispatcher) serve(ctx context.Context) error {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	// Until the broker has accepted the stream, a stop has nothing to commit and need not wait.
	unlink := context.AfterFunc(d.running, func() { abort(nil) })
	stream, response, err := d.client.openConsumeStream(ctx, &pb.ConsumeStreamStart{Consume: d.request()})
	if !unlink() {
		return nil
	} else if errors.Is(err, errOlderBroker) {
		return err
	} else if err != nil {
		return d.streamError(err)
	}
	s := newSession()
	d.mu.Lock()
	d.session = s
	d.mu.Unlock()
	d.goroutines.Go(func() { abort(d.send(ctx, s, stream)) })
	for ; err == nil; response, err = stream.Recv() {
		d.receive(s, response)
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	for _, a := range s.byID {
		a.ended = true
		d.schedule(a)
	}
	if err == io.EOF && s.leaving {
		return nil
	}
	if cause := (*Error)(nil); errors.As(context.Cause(ctx), &cause) {
		return cause
	}
	return d.streamError(err)
}

// receive applies a response.
func (d *dispatcher) receive(s *session, response *pb.ConsumeStreamResponse) {
	for _, assigned := range response.Assigned {
		if assigned.Recreated {
			d.recreated(assigned.Topic)
		}
	}
	if len(response.Committed) > 0 {
		d.streams.backoff = backoff{}
	}
	for _, p := range d.apply(s, response) {
		d.log.Warn("a partition was lost, so its records may repeat", "group", d.config.Group, "topic", p.topic, "partition", p.index)
	}
}

func (d *dispatcher) apply(s *session, response *pb.ConsumeStreamResponse) (lost []topicPartition) {
	now := time.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	// A response can still name an assignment that the client has released.
	change := func(id uint64, edit func(*assignment)) {
		if a := s.byID[id]; a != nil {
			edit(a)
			d.schedule(a)
		}
	}
	for _, assigned := range response.Assigned {
		a := newAssignment(s, assigned)
		s.byID[a.id], s.byPartition[a.partition] = a, a
		a.paused = d.client.pauses.has(d.config.Group, a.partition)
		d.schedule(a)
	}
	for _, delivery := range response.Deliveries {
		change(delivery.Assignment, func(a *assignment) {
			if delivery.Rewinds >= a.rewinds {
				a.inbox = append(a.inbox, arrival{delivery, now, countRecords(delivery)})
			}
		})
	}
	for _, committed := range response.Committed {
		change(committed.Assignment, func(a *assignment) {
			a.committed = max(a.committed, committed.Offset)
			a.changed.raise()
		})
	}
	for _, id := range response.Revoked {
		change(id, func(a *assignment) { a.revoked = true })
	}
	for _, id := range response.Lost {
		change(id, func(a *assignment) {
			s.remove(a)
			lost = append(lost, a.partition)
		})
	}
	for _, failure := range response.Failures {
		d.failures[topicPartition{failure.Topic, failure.Partition}] = failure
		d.wakeRunner()
	}
	return lost
}

// send is the only writer of a stream. After the last handler of a stopping consumer, it closes its side.
// It returns when ctx has ended, or with the reason to end it.
func (d *dispatcher) send(ctx context.Context, s *session, stream pb.Messages_ConsumeStreamClient) error {
	for stopping, leaving := d.running.Done(), false; !leaving; {
		select {
		case <-s.wake:
		case <-stopping:
			stopping = nil
		case <-ctx.Done():
			return nil
		}
		d.mu.Lock()
		updates, commitNow := s.outbox, s.commitNow
		leaving = d.running.Err() != nil && len(d.busy) == 0
		s.outbox, s.commitNow, s.leaving = nil, false, leaving
		clear(s.lastUpdates)
		d.mu.Unlock()
		if d.detached.Err() != nil {
			return nil // Nothing is committed after the time limit of closing.
		}
		for chunk := range slices.Chunk(updates, maxUpdates) {
			if err := sendOn(stream, &pb.ConsumeStreamRequest{Updates: chunk, CommitNow: commitNow}); err != nil {
				return d.client.convert(err)
			}
		}
	}
	if err := stream.CloseSend(); err != nil {
		return d.client.convert(err)
	}
	if sleep(ctx, leaveTimeout) {
		return &Error{Code: "DEADLINE_EXCEEDED", Message: "the broker did not confirm the last commit within " + leaveTimeout.String(), Retryable: true}
	}
	return nil
}
