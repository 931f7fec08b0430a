package tidemill

import (
	"context"
	"testing"
	"time"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

type response = pb.ConsumeStreamResponse

// startAssigned starts a confirmed member with these partitions.
func startAssigned(t *testing.T, config ConsumeConfig, partitions ...uint32) *consuming {
	c := startConsuming(t, config)
	c.assign(partitions...)
	return c
}

// presented is a ResumedAssignment without its id and grant.
type presented struct {
	processed, received int64
	revoked             bool
}

// reopen breaks the stream, and checks what the next one presents. That one has no response yet.
func (c *consuming) reopen(want map[uint64]presented) {
	c.t.Helper()
	number := c.start.Resumption.Stream
	c.responses <- broken
	c.brokerStream = next(c.t, c.streams)
	got := map[uint64]presented{}
	for _, a := range c.start.Resumption.Assignments {
		got[a.Id] = presented{a.Processed, a.Received, a.Revoked}
		expectEqual(c.t, "the grant", a.Grant, []byte{byte(a.Id - 100)})
	}
	expectEqual(c.t, "the resumption", []any{string(c.start.Resumption.Token), c.start.Resumption.Stream, got}, []any{"token", number + 1, want})
}

func (c *consuming) resume() {
	c.responses <- &response{Resumable: true, SupportsModes: true, GivesUp: c.start.DeadLetterTopic != "", Confirmed: true}
}

// settle returns once the client has applied all earlier responses, by handing it a partition and taking that back.
func (c *consuming) settle() {
	c.t.Helper()
	c.responses <- &response{Assigned: []*pb.PartitionAssignment{{Id: 1, Topic: "other"}}, Revoked: []uint64{1}}
	c.expectAction(1, "RELEASE", 0)
	c.responses <- &response{Released: []uint64{1}}
}

func TestAHandlerOutlivesItsStreamAndIsNotRepeated(t *testing.T) {
	for _, returns := range []string{"between the streams", "on the next stream"} {
		t.Run(returns, func(t *testing.T) {
			c := startAssigned(t, ConsumeConfig{CancelOnLoss: true}, 0)
			c.deliver(delivery(100, 0, 0, 4))
			c.expectCall(0, 0) <- nil
			running := c.expectCall(0, 1)
			c.reopen(map[uint64]presented{100: {1, 4, false}})
			if returns == "between the streams" {
				running <- nil
			}
			c.resume()
			c.deliver(delivery(100, 0, 1, 3))
			if returns == "on the next stream" {
				c.settle()
				running <- nil
			}
			c.expectProgress(100, 2)
			c.expectCall(0, 2) <- nil
			c.expectProgress(100, 3)
			c.finish() // The last record of the first stream was dropped.
			expectEqual(t, "counters", c.Counters(), Counters{Handled: 3, Reconnects: 1})
		})
	}
}

func TestNoCallStartsBeforeAStreamIsConfirmed(t *testing.T) {
	c := startAssigned(t, ConsumeConfig{}, 0, 1)
	c.reopen(map[uint64]presented{100: {}, 101: {}})
	c.responses <- &response{Resumable: true, Deliveries: []*pb.PartitionDelivery{delivery(100, 0, 0, 1), delivery(101, 0, 0, 1)}}
	c.settle()
	c.responses <- &response{Lost: []uint64{100}, Confirmed: true}
	c.expectCall(1, 0) <- nil
	expectEqual(t, "the last progress", c.finish(), map[uint64]int64{101: 1})
}

func TestAConfirmationExpires(t *testing.T) {
	d := &dispatcher{member: newMembership()}
	d.apply(&response{Confirmed: true})
	expectEqual(t, "confirmed at first", d.member.isConfirmed(0), true)
	expectEqual(t, "confirmed later", d.member.isConfirmed(d.member.age()+confirmationLifetime), false)
}

func TestAReleaseAndAPauseAreRepeatedWhileTheyApply(t *testing.T) {
	c := startAssigned(t, ConsumeConfig{}, 0, 1)
	c.Pause("g", "t", 1)
	c.deliver(delivery(100, 0, 0, 1))
	c.expectCall(0, 0) <- nil
	c.responses <- &response{Revoked: []uint64{100}}
	c.expectAction(100, "RELEASE", 1)
	c.reopen(map[uint64]presented{100: {1, 1, true}, 101: {}})
	c.reopen(map[uint64]presented{100: {1, 1, true}, 101: {}})
	c.resume()
	c.expectAction(100, "RELEASE", 1)
	c.expectAction(101, "PAUSE", 0)
	c.responses <- &response{Released: []uint64{100}}
	c.Resume("g", "t")
	c.expectAction(101, "RESUME", 0)
	c.deliver(delivery(101, 0, 0, 2), delivery(101, 1, 0, 1))
	c.expectCall(1, 0) <- nil
	c.expectProgress(101, 1)
	c.reopen(map[uint64]presented{101: {1, 1, false}})
	c.resume()
	c.finish()
}

func TestAStopResumesOnlyForAHandlerOrUncommittedProgress(t *testing.T) {
	c := startAssigned(t, ConsumeConfig{}, 0)
	c.deliver(delivery(100, 0, 0, 2))
	running := c.expectCall(0, 0)
	c.stop()
	c.reopen(map[uint64]presented{100: {0, 2, false}})
	running <- nil
	c.resume()
	c.expectProgress(100, 1)
	c.reopen(map[uint64]presented{100: {1, 2, false}})
	c.responses <- &response{Resumable: true, Committed: []*pb.AssignmentOffset{{Assignment: 100, Offset: 1}}}
	c.endAfterClient(broken)
	expectEqual(t, "the error and further streams", []any{next(t, c.ended), len(c.streams)}, []any{nil, 0})
}

func TestAStopDuringABreakDoesNotWaitWithoutProgress(t *testing.T) {
	c := startAssigned(t, ConsumeConfig{}, 0)
	c.reopen(map[uint64]presented{100: {}})
	c.stop()
	expectEqual(t, "the error and warnings", []any{next(t, c.ended), len(c.warnings)}, []any{nil, 1})
}

func TestAStopDuringABreakThatDoesNotEndFailsWithUncommittedProgress(t *testing.T) {
	c := startAssigned(t, ConsumeConfig{}, 0)
	c.deliver(delivery(100, 0, 0, 1))
	running := c.expectCall(0, 0)
	c.reopen(map[uint64]presented{100: {0, 1, false}})
	c.stop()
	running <- nil
	expectEqual(t, "NOT_READY", hasCode(next(t, c.ended), "NOT_READY"), true)
}

func TestALossCancelsTheHandlerOnRequest(t *testing.T) {
	c := startAssigned(t, ConsumeConfig{CancelOnLoss: true, OnFailure: func(ConsumedRecord, error, int) Action { return Stop }}, 0)
	c.deliver(delivery(100, 0, 0, 1))
	running := next(t, c.calls).ctx
	c.responses <- &response{Lost: []uint64{100}}
	next(t, running.Done())
	expectEqual(t, "the cause", context.Cause(running), ErrPartitionLost)
	c.assign(1)
	c.deliver(delivery(101, 0, 0, 1))
	c.expectCall(1, 0) <- nil
	expectEqual(t, "the last progress", c.finish(), map[uint64]int64{101: 1})
}

func TestABrokerThatCannotResumeGetsNoRecordHandled(t *testing.T) {
	c := startAssigned(t, ConsumeConfig{})
	c.reopen(map[uint64]presented{})
	c.responses <- &response{
		Confirmed: true, Assigned: []*pb.PartitionAssignment{{Id: 100, Topic: "t"}}, Deliveries: []*pb.PartitionDelivery{delivery(100, 0, 0, 1)},
	}
	want := &Error{Code: "UNSUPPORTED", Message: "the broker cannot resume consumers: upgrade the brokers to this library's release"}
	expectEqual(t, "the error, calls and further streams", []any{next(t, c.ended), len(c.calls), len(c.streams)}, []any{want, 0, 0})
}

func TestAtMostOnceWaitsThroughAResumption(t *testing.T) {
	c := startAssigned(t, ConsumeConfig{AtMostOnce: true}, 0)
	c.deliver(delivery(100, 0, 0, 2))
	c.expectProgress(100, 1)
	c.stop()
	c.reopen(map[uint64]presented{100: {1, 2, false}})
	c.resume()
	c.expectProgress(100, 1)
	c.responses <- &response{Committed: []*pb.AssignmentOffset{{Assignment: 100, Offset: 1}}}
	c.expectCall(0, 0) <- nil
	c.finish()
	expectEqual(t, "commit_now", c.commitNow, true)
}

func TestADeadLetterInFlightCountsAfterABreak(t *testing.T) {
	c := startAssigned(t, ConsumeConfig{DeadLetterTopic: "dead"}, 0)
	expectEqual(t, "the stream's dead-letter topic", c.start.DeadLetterTopic, "dead")
	c.deliver(delivery(100, 0, 0, 1))
	c.expectCall(0, 0) <- Reject(errBad)
	letter := next(t, c.deadLetters)
	update := c.await(100, func(u *pb.PartitionUpdate) bool { return u.Failures > 0 })
	expectEqual(t, "the failed record", update.Failed, nil)
	c.reopen(map[uint64]presented{100: {0, 1, false}})
	c.resume()
	c.deliver(delivery(100, 0, 0, 2))
	letter.respond <- &pb.PublishDeadLetterResponse{}
	c.expectCall(0, 1) <- nil
	c.expectProgress(100, 2)
	c.finish()
}

func TestAListFormsAgainAfterATemporaryFailure(t *testing.T) {
	c := startAssigned(t, ConsumeConfig{BatchSize: 4}, 0)
	c.deliver(delivery(100, 0, 0, 4))
	c.expectCall(0, 0, 1, 2, 3) <- errBad
	single := c.expectCall(0, 0)
	expectEqual(t, "the failed record of a list", c.await(100, func(u *pb.PartitionUpdate) bool { return u.Failures > 0 }).Failed, nil)
	single <- nil
	c.expectCall(0, 1) <- errBad
	c.expectCall(0, 1) <- nil
	c.expectCall(0, 2, 3) <- nil
	c.finish()
}

func TestAnIsolatedRecordDoesNotWaitForItsList(t *testing.T) {
	b, isolated := backlog{}, delivery(100, 0, 0, 1)
	b.add(arrival{isolated, time.Now(), 1})
	expectEqual(t, "an ordinary record waits", b.listWait(2, time.Hour) > 0, true)
	isolated.Isolated = true
	expectEqual(t, "the wait", b.listWait(2, time.Hour), 0)
}
