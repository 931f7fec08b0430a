package tidemill

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"testing"

	"google.golang.org/grpc"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// ordinaryFailures are ways to fail that end no consumer or worker.
var ordinaryFailures = map[string]inHandler{
	"panic":               func() error { panic("broken") },
	"nil panic":           func() error { panic(nil) },
	"cancellation":        func() error { return context.Canceled },
	"timeout":             func() error { return context.DeadlineExceeded },
	"nil pointer":         func() error { return (*Error)(nil) },
	"wrapped nil pointer": func() error { return fmt.Errorf("wrapped: %w", (*Error)(nil)) },
}

func exit() error {
	runtime.Goexit()
	return nil
}

// sendAndStay is a stream with one response.
func sendAndStay(response any) func(grpc.ServerStream) error {
	return func(stream grpc.ServerStream) error {
		return errors.Join(stream.SendMsg(response), untilCancelled(stream))
	}
}

// startWorker runs a worker with one handler for the messages "a" and "b".
func startWorker(ctx context.Context, t *testing.T, handler inHandler) (calls[pb.ReleaseRequest], <-chan error) {
	released, ended := make(calls[pb.ReleaseRequest], 10), make(chan error, 1)
	client, _ := script{
		pb.Queues_Release_FullMethodName:       released.serve,
		pb.Queues_ReceiveStream_FullMethodName: sendAndStay(&pb.ReceiveResponse{Messages: []*pb.QueueMessage{{Receipt: "a"}, {Receipt: "b"}}}),
	}.connect(t, Config{})
	go func() {
		ended <- client.Work(ctx, WorkConfig{Queue: "q", Prefetch: 1}, func(context.Context, Delivery) error { return handler() })
	}()
	return released, ended
}

// expectReleases takes a release for each receipt, and checks whether it reports a failure.
func expectReleases(t *testing.T, released calls[pb.ReleaseRequest], want map[string]bool) {
	t.Helper()
	got := map[string]bool{}
	for range want {
		release := next(t, released)
		got[release.request.Receipts[0]] = !release.request.NotStarted && release.request.Error != ""
		release.respond <- &pb.SettleResponse{}
	}
	expectEqual(t, "releases", got, want)
}

func TestWhateverAHandlerRaisesIsAFailureOfItsRecord(t *testing.T) {
	for name, fail := range ordinaryFailures {
		t.Run(name+" in a consumer", func(t *testing.T) {
			c := startAssigned(t, ConsumeConfig{}, 0)
			c.deliver(delivery(100, 0, 0, 1))
			c.expectCall(0, 0) <- fail
			c.await(100, func(u *pb.PartitionUpdate) bool { return u.Failing && u.Failed.GetCalls() == 1 })
			c.expectCall(0, 0) <- nil
			expectEqual(t, "the last progress", c.finish(), map[uint64]int64{100: 1})
		})
		t.Run(name+" in a worker", func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			released, ended := startWorker(ctx, t, fail)
			expectReleases(t, released, map[string]bool{"a": true, "b": true})
			stop()
			expectEqual(t, "the worker's error", next(t, ended), nil)
		})
		t.Run(name+" in a transformation", func(t *testing.T) {
			c := startTransforming(t, ConsumeConfig{})
			c.deliver(delivery(100, 0, 0, 1))
			c.expectCall(0, 0) <- fail
			c.expectCall(0, 0) <- returned{keyed("k", 0)}
			c.expectOutputs(100, 1, "out k from 0")
			c.finish()
		})
	}
}

func TestGoexitCancelsTheStreamOnceTheEarlierProgressIsCommitted(t *testing.T) {
	c := startAssigned(t, ConsumeConfig{Concurrency: 2}, 0)
	c.deliver(delivery(100, 0, 0, 3))
	c.expectCall(0, 0) <- nil
	c.expectCall(0, 1) <- inHandler(exit)
	c.expectProgress(100, 1)
	c.settle() // The client has not closed its side.
	c.responses <- &response{Committed: []*pb.AssignmentOffset{{Assignment: 100, Offset: 1}}}
	expectEqual(t, "the error, calls and further streams", []any{next(t, c.ended), len(c.calls), len(c.streams)}, []any{errExited, 0, 0})
	expectEqual(t, "counters", c.Counters(), Counters{Handled: 1, HandlerFailures: 1})
}

func TestGoexitEndsAWorkerWithAnError(t *testing.T) {
	released, ended := startWorker(t.Context(), t, exit)
	expectReleases(t, released, map[string]bool{"a": true, "b": false})
	expectEqual(t, "the worker's error", errors.Is(next(t, ended), errExited), true)
}

func TestACallbackThatDoesNotReturnEndsItsConsumerWithAnError(t *testing.T) {
	for want, leave := range map[string]func(){"panic: broken": func() { panic("broken") }, errExited.Error(): runtime.Goexit} {
		config := ConsumeConfig{
			OnFailure:    func(ConsumedRecord, error, int) Action { leave(); return Skip },
			OnGap:        func(Gap) { leave() },
			OnUnreadable: func(string, uint32, error) { leave() },
		}
		for name, provoke := range map[string]func(*consuming){
			"OnFailure": func(c *consuming) { c.deliver(delivery(100, 0, 0, 1)); c.expectCall(0, 0) <- errBad },
			"OnGap": func(c *consuming) {
				c.deliver(&pb.PartitionDelivery{Assignment: 100, NextOffset: 1, Gap: &pb.Gap{To: 1}})
			},
			"OnUnreadable": func(c *consuming) { c.responses <- &response{Failures: []*pb.ConsumeFailure{{Topic: "t"}}} },
		} {
			t.Run(name+" "+want, func(t *testing.T) {
				c := startAssigned(t, config, 0)
				provoke(c)
				expectEqual(t, "the last progress", c.endAfterClient(io.EOF), map[uint64]int64{})
				expectEqual(t, "the error", fmt.Sprint(next(t, c.ended)), want)
			})
		}
	}
}

func TestTheTimeLimitOfClosingKeepsTheErrorThatHasStoppedAConsumer(t *testing.T) {
	c := startAssigned(t, ConsumeConfig{Concurrency: 2, OnFailure: func(ConsumedRecord, error, int) Action { return Stop }}, 0, 1)
	c.deliver(delivery(101, 0, 0, 1))
	c.expectCall(1, 0)
	c.deliver(delivery(100, 0, 0, 1))
	c.expectCall(0, 0) <- errBad
	c.await(100, func(u *pb.PartitionUpdate) bool { return u.Failures > 0 })
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	expectEqual(t, "Shutdown has cut it short", hasCode(c.Shutdown(ended), "DEADLINE_EXCEEDED"), true)
	expectEqual(t, "the error", next(t, c.ended), errBad)
}
