package tidemill

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

const (
	// How long a stopping consumer waits for the broker's last commit, after its last handler has returned.
	leaveTimeout = 15 * time.Second
	// A member's session is short, so for this long after its stream has ended, no backoff exceeds maxHurriedBackoff.
	hurryTime         = 10 * time.Second
	maxHurriedBackoff = 500 * time.Millisecond
	// Even with an error text in each, a request stays small.
	maxUpdates = 1000
)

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
	return stream, first, err
}

// sendOn returns nil if the broker has ended the stream, because only Recv returns the reason for that.
func sendOn(stream pb.Messages_ConsumeStreamClient, request *pb.ConsumeStreamRequest) error {
	if err := stream.Send(request); err != io.EOF {
		return err
	}
	return nil
}

// session says how far one ConsumeStream of a group has come.
type session struct {
	accepted  bool
	confirmed bool // At least once.
	leaving   bool // The last progress is reported.
}

// connect opens one stream after another, until the consumer stops or a retry cannot help. The end of ctx cancels them.
func (d *dispatcher) connect(ctx context.Context) error {
	var hurryUntil time.Time
	var failure error // Of the last stream that the broker has accepted.
	for {
		var s session
		err := d.serve(ctx, &s)
		if err == nil || !d.canReopen(err) {
			return err
		}
		if s.accepted {
			failure = err
		}
		if s.confirmed && ctx.Err() == nil && !d.streams.awaits(err) {
			hurryUntil = time.Now().Add(hurryTime)
			d.streams.skipPause(ctx, err)
			continue
		}
		if time.Now().Before(hurryUntil) {
			d.streams.backoff.limitNext(maxHurriedBackoff)
			d.client.conn.ResetConnectBackoff()
		}
		if !d.streams.pause(ctx, err) {
			return failure
		}
	}
}

// serve reads one stream until it ends. It returns nil if the consumer has stopped in order.
func (d *dispatcher) serve(ctx context.Context, s *session) error {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	d.mu.Lock()
	start := &pb.ConsumeStreamStart{
		Consume: d.request(), Resumption: d.member.resumption(), DeadLetterTopic: d.config.DeadLetterTopic,
		GiveUpAfterMs: milliseconds(d.config.GiveUpAfter), MaxAttempts: uint32(d.config.MaxAttempts), Transform: d.transform != nil,
	}
	d.mu.Unlock()
	stream, response, err := d.client.openConsumeStream(ctx, start)
	if err != nil {
		return d.streamError(err)
	}
	switch {
	case start.Transform && !response.SupportsModes:
		return unsupported("transform records")
	case !response.Resumable:
		return unsupported("resume consumers")
	case start.DeadLetterTopic != "" && !response.GivesUp:
		return unsupported("give records up by time")
	case d.config.OnAssigned != nil && !response.SupportsModes:
		return unsupported("start a partition at a chosen offset")
	}
	s.accepted = true
	d.mu.Lock()
	d.member.connected = true
	d.mu.Unlock()
	var sender sync.WaitGroup
	sender.Go(func() {
		if err := d.send(ctx, s, stream); err != nil {
			abort(err)
		}
	})
	for ; err == nil; response, err = stream.Recv() {
		s.confirmed = s.confirmed || response.Confirmed
		d.receive(response)
	}
	abort(nil)
	sender.Wait() // It must not take the updates for the next stream.

	d.mu.Lock()
	defer d.mu.Unlock()
	d.disconnect()
	if err == io.EOF && s.leaving {
		return nil
	}
	if cause, ok := errors.AsType[*Error](context.Cause(ctx)); ok {
		return cause
	}
	return d.streamError(err)
}

// receive applies a response, and logs what the application should know of it.
func (d *dispatcher) receive(response *pb.ConsumeStreamResponse) {
	for _, assigned := range response.Assigned {
		if assigned.Recreated {
			d.recreated(assigned.Topic)
		}
	}
	// A transformation whose output topic is missing has no success until an output is written.
	if response.CommittedOutputs > 0 || d.transform == nil && len(response.Committed) > 0 {
		d.streams.backoff = backoff{}
	}
	d.client.counters.published.Add(response.CommittedOutputs)
	d.client.counters.deadLetters.Add(response.CommittedDeadLetters)
	d.mu.Lock()
	lost := d.apply(response)
	d.mu.Unlock()
	for _, a := range lost {
		place := []any{"group", d.config.Group, "topic", a.partition.topic, "partition", a.partition.index}
		if i := slices.IndexFunc(response.LossReasons, func(r *pb.LossReason) bool { return r.Assignment == a.id }); i >= 0 {
			d.log.Warn("a partition restarts at its last commit", append(place, "reason", response.LossReasons[i].Reason)...)
		} else {
			d.log.Warn("a partition was lost, so its records may repeat", place...)
		}
	}
}

// send is the only writer of a stream. After the last handler of a stopping consumer, it closes its side.
func (d *dispatcher) send(ctx context.Context, s *session, stream pb.Messages_ConsumeStreamClient) error {
	for {
		d.mu.Lock()
		congested := d.member.unsent.Load() >= maxUnsentWeight
		updates, commitNow := d.member.takeOutbox()
		if congested {
			d.wakeTurns()
		}
		s.leaving = d.running.Err() != nil && len(d.busy) == 0 && !d.exited
		d.mu.Unlock()
		if d.detached.Err() != nil {
			return nil // Nothing is committed after the time limit of closing.
		}
		for len(updates) > 0 {
			chunk := updates[:requestLength(updates)]
			updates = updates[len(chunk):]
			if err := sendOn(stream, &pb.ConsumeStreamRequest{Updates: chunk, CommitNow: commitNow}); err != nil {
				return d.client.convert(err)
			}
		}
		if s.leaving {
			return FromGRPC(stream.CloseSend())
		}
		select {
		case <-d.member.wake:
		case <-ctx.Done():
			return nil
		}
	}
}

// advanceStop must follow every change to what a stopping consumer waits for. It needs the mutex.
func (d *dispatcher) advanceStop() {
	if d.running.Err() == nil || d.finished {
		return
	}
	d.member.wake.raise() // The sender waits for the last turn.
	switch handlers := len(d.busy) - d.awaitingCommit; {
	case !d.member.connected && !d.mustResume():
		d.abort(nil)
	case d.exited && len(d.busy) == 0 && !d.member.hasUncommitted():
		d.abort(nil) // The broker counts a crash only if the stream is cancelled.
	case handlers > 0:
		d.stopLeaveTimer()
	case d.leaveTimer == nil:
		d.leaveTimer = time.AfterFunc(leaveTimeout, func() {
			d.abort(&Error{Code: "DEADLINE_EXCEEDED", Message: "the broker did not confirm the last commit within " + leaveTimeout.String(), Retryable: true})
		})
	}
}

func (d *dispatcher) stopLeaveTimer() {
	if d.leaveTimer != nil {
		d.leaveTimer.Stop()
		d.leaveTimer = nil
	}
}
