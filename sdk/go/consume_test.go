package tidemill

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

var errBad = errors.New("bad record")

func TestAFailingPartitionBacksOffOnTheBrokerAndHoldsUpNoOther(t *testing.T) {
	gaps := make(chan Gap, 10)
	c := startConsuming(t, ConsumeConfig{OnGap: func(gap Gap) { gaps <- gap }})
	first := delivery(100, 0, 2, 4)
	first.Offset, first.Gap = 0, &pb.Gap{Kind: pb.Gap_KIND_TRIMMED, To: 2}
	c.assign(0, 1)
	c.deliver(first, delivery(101, 0, 0, 1))
	c.expectCall(0, 2) <- errors.New("\xff" + strings.Repeat("é", 1000))
	c.expectCall(1, 0) <- nil
	c.expectProgress(101, 1)
	failure := c.await(100, func(u *pb.PartitionUpdate) bool { return u.Failures > 0 })
	if !failure.Failing || len(failure.Error) != maxErrorBytes {
		t.Errorf("the failure is %v", failure)
	}
	for range backOffFrom - 1 {
		c.expectCall(0, 2) <- Reject(errBad)
	}
	c.expectAction(100, "BACK_OFF", 2)
	c.expectAction(100, "RESUME", 2)
	stale, again := delivery(100, 0, 4, 5), delivery(100, 1, 2, 4)
	stale.Gap, again.Gap = &pb.Gap{From: 4, To: 5}, first.Gap
	c.deliver(stale, again)
	c.expectCall(0, 2) <- nil
	c.expectCall(0, 3) <- nil
	c.expectProgress(100, 4)
	c.finish()
	expectEqual(t, "gaps", []any{next(t, gaps), len(gaps)}, []any{Gap{"t", 0, 0, 2, "TRIMMED"}, 0})
	expectEqual(t, "counters", c.Counters(), Counters{Handled: 3, HandlerFailures: backOffFrom})
}

func TestOnFailureGetsTheAttemptsOfEachRecordWhileOthersContinue(t *testing.T) {
	var attempts []int
	c := startConsuming(t, ConsumeConfig{OnFailure: func(_ ConsumedRecord, _ error, attempt int) Action {
		attempts = append(attempts, attempt)
		return []Action{1: Retry, 2: Skip}[attempt]
	}})
	c.assign(0, 1)
	c.deliver(delivery(100, 0, 0, 2), delivery(101, 0, 0, 1))
	c.expectCall(0, 0) <- errBad
	c.expectCall(1, 0) <- nil
	for _, offset := range []int64{0, 1, 1} {
		c.expectCall(0, offset) <- errBad
	}
	c.expectProgress(100, 2)
	c.finish()
	expectEqual(t, "attempts", attempts, []int{1, 2, 1, 2})
}

func TestARevocationWaitsOnlyForItsOwnHandler(t *testing.T) {
	c := startConsuming(t, ConsumeConfig{Concurrency: 2})
	c.assign(0, 1, 2)
	c.deliver(delivery(100, 0, 0, 3))
	c.expectCall(0, 0) <- nil
	revoked := c.expectCall(0, 1)
	c.expectProgress(100, 1) // Although the next call blocks.
	c.deliver(delivery(101, 0, 0, 2))
	other := c.expectCall(1, 0)
	// Both handlers are busy, so partition 2 gets no call.
	c.deliver(delivery(102, 0, 0, 1))
	c.responses <- &pb.ConsumeStreamResponse{Revoked: []uint64{100, 102}}
	c.expectAction(102, "RELEASE", 0)
	revoked <- nil
	c.expectAction(100, "RELEASE", 2)
	c.stop()
	other <- nil
	expectEqual(t, "the last progress", c.finish(), map[uint64]int64{101: 1})
}

func TestAPartitionWaitsForTheHandlerOfItsEarlierAssignment(t *testing.T) {
	for name, reassign := range map[string]func(*consuming){
		"lost": func(c *consuming) { c.responses <- &pb.ConsumeStreamResponse{Lost: []uint64{100}} },
		"broken": func(c *consuming) {
			c.reopen(map[uint64]presented{100: {0, 2, false}})
			c.responses <- &pb.ConsumeStreamResponse{Resumable: true, Lost: []uint64{100}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := startConsuming(t, ConsumeConfig{Concurrency: 3})
			c.assign(0)
			c.deliver(delivery(100, 0, 0, 2))
			earlier := c.expectCall(0, 0)
			reassign(c)
			c.responses <- &pb.ConsumeStreamResponse{Assigned: []*pb.PartitionAssignment{{Id: 1, Topic: "t"}, {Id: 2, Topic: "t", Partition: 1}}}
			c.deliver(delivery(1, 0, 0, 1), delivery(2, 0, 0, 1))
			c.expectCall(1, 0) <- nil
			c.expectProgress(2, 1)
			expectEqual(t, "calls", len(c.calls), 0)
			earlier <- nil
			c.expectCall(0, 0) <- nil
			expectEqual(t, "the last progress", c.finish(), map[uint64]int64{1: 1})
			expectEqual(t, "it has reconnected", c.Counters().Reconnects == 1, name == "broken")
			expectEqual(t, "warnings", len(c.warnings), 1+int(c.Counters().Reconnects))
		})
	}
}

func TestAListFillsAcrossDeliveriesAndARevocationDoesNotWaitForIt(t *testing.T) {
	c := startConsuming(t, ConsumeConfig{BatchSize: 3, BatchWait: maxBatchWait})
	c.assign(0, 1)
	c.deliver(delivery(100, 0, 0, 2), &pb.PartitionDelivery{Assignment: 101, NextOffset: 7})
	c.expectProgress(101, 7)
	c.deliver(&pb.PartitionDelivery{Assignment: 100, Offset: 2, NextOffset: 5, Records: []*pb.Record{{Offset: 3}, {Offset: 4}}})
	c.expectCall(0, 0, 1, 3) <- nil
	c.expectProgress(100, 4)
	c.responses <- &pb.ConsumeStreamResponse{Revoked: []uint64{100}}
	c.expectAction(100, "RELEASE", 4)
	c.finish()
}

func TestABadRecordOfAListBecomesADeadLetterBeforeItIsCommitted(t *testing.T) {
	failed := make(chan int64, 10)
	c := startConsuming(t, ConsumeConfig{BatchSize: 10, BatchWait: time.Millisecond, DeadLetterTopic: "dead", MaxAttempts: 2,
		OnFailure: func(r ConsumedRecord, _ error, _ int) Action { failed <- r.Offset; return Retry }})
	c.assign(0, 1)
	c.deliver(delivery(100, 0, 0, 3))
	c.expectCall(0, 0, 1, 2) <- errBad
	c.expectCall(0, 0) <- nil
	c.expectCall(0, 1) <- errBad
	c.expectCall(0, 1) <- errBad
	next(t, c.deadLetters).respond <- denied
	update := c.await(100, func(u *pb.PartitionUpdate) bool { return strings.Contains(u.Error, "dead letter") })
	expectEqual(t, "failing and progress", []any{update.Failing, update.GetProcessed()}, []any{true, int64(1)})
	repeated := next(t, c.deadLetters)
	r := repeated.request
	expectEqual(t, "the request", []any{r.Group, r.Record.Offset, r.DeadLetterTopic, r.Attempts, r.Rejected, r.Error},
		[]any{"g", int64(1), "dead", uint32(2), false, "bad record"})
	// The dead letter occupies no handler.
	c.deliver(delivery(101, 0, 0, 2))
	c.expectCall(1, 0, 1) <- nil
	repeated.respond <- &pb.PublishDeadLetterResponse{}
	c.expectCall(0, 2) <- Reject(errBad)
	rejected := next(t, c.deadLetters)
	expectEqual(t, "the rejection", []any{rejected.request.Attempts, rejected.request.Rejected}, []any{uint32(1), true})
	c.stop()
	rejected.respond <- &pb.PublishDeadLetterResponse{Gone: true}
	expectEqual(t, "the last progress", c.finish(), map[uint64]int64{100: 3, 101: 2})
	expectEqual(t, "callbacks", []int64{<-failed, <-failed, <-failed, int64(len(failed))}, []int64{1, 1, 2, 0})
	expectEqual(t, "counters", c.Counters(), Counters{Handled: 3, HandlerFailures: 4, DeadLetters: 1})
}

func TestAPausedPartitionLeavesItsRecordsOnTheBroker(t *testing.T) {
	c := startConsuming(t, ConsumeConfig{})
	c.Pause("g", "t")
	c.Resume("g", "t", 0)
	c.Pause("other", "t", 0)
	c.assign(0, 1)
	c.deliver(delivery(101, 0, 0, 1), delivery(100, 0, 0, 3))
	c.expectAction(101, "PAUSE", 0)
	running := c.expectCall(0, 0)
	c.Pause("g", "t", 0)
	running <- nil
	c.expectAction(100, "PAUSE", 1)
	c.responses <- &pb.ConsumeStreamResponse{Revoked: []uint64{101}}
	c.expectAction(101, "RELEASE", 0)
	c.Resume("g", "t")
	c.expectAction(100, "RESUME", 1)
	c.deliver(delivery(100, 0, 3, 4), delivery(100, 1, 1, 2))
	c.expectCall(0, 1) <- nil
	expectEqual(t, "the last progress", c.finish(), map[uint64]int64{100: 2})
}

func TestAtMostOnceCallsTheHandlerOnlyAfterTheCommit(t *testing.T) {
	c := startConsuming(t, ConsumeConfig{AtMostOnce: true})
	confirm := func(id uint64, offset int64) {
		c.responses <- &pb.ConsumeStreamResponse{Committed: []*pb.AssignmentOffset{{Assignment: id, Offset: offset}}}
	}
	c.assign(0, 1)
	c.deliver(delivery(100, 0, 0, 2), delivery(101, 0, 0, 2))
	c.expectProgress(100, 1)
	c.responses <- &pb.ConsumeStreamResponse{Lost: []uint64{100}}
	c.expectProgress(101, 1)
	confirm(101, 1)
	c.expectCall(1, 0) <- errBad
	c.expectProgress(101, 2)
	c.stop()
	confirm(101, 2)
	c.expectCall(1, 1) <- nil
	c.finish()
	expectEqual(t, "commit_now", c.commitNow, true)
}

func TestTheErrorCallbackSkipsOrStops(t *testing.T) {
	c := startConsuming(t, ConsumeConfig{OnFailure: func(r ConsumedRecord, _ error, _ int) Action { return []Action{Skip, Stop}[r.Offset] }})
	c.assign(0)
	c.deliver(delivery(100, 0, 0, 3))
	c.expectCall(0, 0) <- errBad
	c.expectCall(0, 1) <- errBad
	expectEqual(t, "the last progress", c.endAfterClient(io.EOF), map[uint64]int64{100: 1})
	expectEqual(t, "the error", next(t, c.ended), errBad)
}

func TestAStopFailsIfItsProgressIsNotCommitted(t *testing.T) {
	for name, test := range map[string]struct {
		committed int64
		end       error
		code      string
	}{
		"committed": {1, notReady, ""},
		"refused":   {0, denied, "PERMISSION_DENIED"},
	} {
		t.Run(name, func(t *testing.T) {
			c := startConsuming(t, ConsumeConfig{})
			c.assign(0)
			c.deliver(delivery(100, 0, 0, 1))
			c.expectCall(0, 0) <- nil
			c.expectProgress(100, 1)
			c.responses <- &pb.ConsumeStreamResponse{Committed: []*pb.AssignmentOffset{{Assignment: 100, Offset: test.committed}}}
			c.stop()
			c.endAfterClient(test.end)
			if err := next(t, c.ended); (err == nil) != (test.code == "") || err != nil && !hasCode(err, test.code) {
				t.Errorf("Consume returned %v", err)
			}
		})
	}
}

func TestNothingIsReportedAfterTheTimeLimitOfClosing(t *testing.T) {
	c := startConsuming(t, ConsumeConfig{})
	c.assign(0)
	c.deliver(delivery(100, 0, 0, 1))
	c.expectCall(0, 0)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	expectEqual(t, "Shutdown has cut it short", hasCode(c.Shutdown(ended), "DEADLINE_EXCEEDED"), true)
	expectEqual(t, "the error", next(t, c.ended), nil)
	expectEqual(t, "the last progress", c.endAfterClient(io.EOF), map[uint64]int64{})
}

func TestAMalformedBatchStopsTheConsumer(t *testing.T) {
	c := startConsuming(t, ConsumeConfig{})
	c.assign(0)
	c.deliver(&pb.PartitionDelivery{Assignment: 100, NextOffset: 1, Batches: []*pb.FetchedBatch{{}}})
	expectEqual(t, "the last progress", c.endAfterClient(io.EOF), map[uint64]int64{})
	expectEqual(t, "INVALID_BATCH", hasCode(next(t, c.ended), "INVALID_BATCH"), true)
}

func TestAnInstanceFollowsARenewalAndStopsWhenItIsReplaced(t *testing.T) {
	unreadable := make(chan uint32, 1)
	c := startConsuming(t, ConsumeConfig{Instance: "pod-0", OnUnreadable: func(_ string, partition uint32, _ error) { unreadable <- partition }})
	r := c.start.Consume
	expectEqual(t, "the request", []any{r.Instance, r.MemberName, r.AllowRenewal, r.ReportFailures, c.start.BatchCodecs},
		[]any{"pod-0", "pod-0", true, true, batchCodecs})
	c.responses <- &pb.ConsumeStreamResponse{Failures: []*pb.ConsumeFailure{{Topic: "t", Partition: 4}}}
	expectEqual(t, "the unreadable partition", next(t, unreadable), 4)
	c.responses <- refusal(codes.Unavailable, "NOT_READY", "CONNECTION_RENEWED", time.Hour)
	next(t, c.streams).responses <- refusal(codes.FailedPrecondition, "FENCED_MEMBER", "", 0)
	expectEqual(t, "FENCED_MEMBER", hasCode(next(t, c.ended), "FENCED_MEMBER"), true)
	expectEqual(t, "warnings and reconnects", len(c.warnings)+int(c.Counters().Reconnects), 0)
}

func TestInvalidOptionsAreRefusedByName(t *testing.T) {
	client, _ := script{}.connect(t, Config{})
	ctx := t.Context()
	complete := func(config ConsumeConfig) ConsumeConfig {
		if config.Group = "g"; config.Pattern == "" {
			config.Topics = []string{"t"}
		}
		return config
	}
	single := func(config ConsumeConfig) error { return client.Consume(ctx, complete(config), nil) }
	lists := func(config ConsumeConfig) error {
		return client.ConsumeBatches(ctx, complete(config), func(context.Context, []ConsumedRecord) error { return nil })
	}
	read := func(config ReadConfig) error { _, err := collect(client.Read(ctx, "t", config)); return err }
	for field, failures := range map[string][]error{
		"Concurrency": {
			single(ConsumeConfig{Concurrency: -1}), single(ConsumeConfig{Concurrency: 10_001}),
		},
		"BatchSize": {single(ConsumeConfig{BatchSize: 1}), lists(ConsumeConfig{BatchSize: 100_001})},
		"BatchWait": {single(ConsumeConfig{BatchWait: -1}), lists(ConsumeConfig{BatchWait: time.Hour})},
		"GiveUpAfter": {
			single(ConsumeConfig{GiveUpAfter: time.Hour}), single(ConsumeConfig{DeadLetterTopic: "d", GiveUpAfter: time.Hour, MaxAttempts: 1}),
			single(ConsumeConfig{DeadLetterTopic: "d", GiveUpAfter: time.Second - 1}), single(ConsumeConfig{DeadLetterTopic: "d", GiveUpAfter: maxGiveUpAfter + 1}),
			client.Transform(ctx, "id", complete(ConsumeConfig{GiveUpAfter: time.Hour}), noOutputs), client.CreateQueue(ctx, "q", QueueConfig{GiveUpAfter: -1}),
		},
		"MaxAttempts":     {single(ConsumeConfig{MaxAttempts: 1}), single(ConsumeConfig{MaxAttempts: -1, DeadLetterTopic: "d"})},
		"DeadLetterTopic": {single(ConsumeConfig{DeadLetterTopic: "t"}), single(ConsumeConfig{DeadLetterTopic: "t.dead", Pattern: "x|t.*"})},
		"AtMostOnce":      {single(ConsumeConfig{AtMostOnce: true, DeadLetterTopic: "d"}), client.Transform(ctx, "", complete(ConsumeConfig{AtMostOnce: true}), noOutputs)},
		"CancelOnLoss":    {single(ConsumeConfig{AtMostOnce: true, CancelOnLoss: true})},
		"OnCaughtUp":      {read(ReadConfig{UntilTime: time.Now(), OnCaughtUp: func() {}})},
		"Prefetch":        {client.Work(ctx, WorkConfig{Prefetch: 10_001}, nil)},
		"Offset":          {read(ReadConfig{Offset: new(int64(1))}), read(ReadConfig{Offset: new(int64(-1)), Partition: new(uint32(0))})},
	} {
		for _, err := range failures {
			if !hasCode(err, "INVALID_ARGUMENT") || !strings.Contains(err.Error(), field) {
				t.Errorf("%s: %v", field, err)
			}
		}
	}
}
