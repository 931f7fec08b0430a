package tidemill

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

func TestPrefetchedMessagesStartInOrderWithoutWaitingForAnAcknowledgement(t *testing.T) {
	acknowledged, released, rejected := make(calls[pb.AcknowledgeRequest], 10), make(calls[pb.ReleaseRequest], 10), make(calls[pb.RejectRequest], 10)
	client, _ := script{
		pb.Queues_Acknowledge_FullMethodName: acknowledged.serve,
		pb.Queues_Release_FullMethodName:     released.serve,
		pb.Queues_Reject_FullMethodName:      rejected.serve,
		pb.Queues_ReceiveStream_FullMethodName: func(stream grpc.ServerStream) error {
			var first pb.ReceiveStreamRequest
			err := stream.RecvMsg(&first)
			expectEqual(t, "credit and name", []any{first.Credit, first.WorkerName}, []any{uint32(4), "w"})
			response := &pb.ReceiveResponse{Messages: []*pb.QueueMessage{{Id: "a"}, {Id: "b"}, {Id: "c"}, {Id: "d"}}}
			return errors.Join(err, stream.SendMsg(response), untilCancelled(stream))
		},
	}.connect(t, Config{})
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var started []string
	ended := make(chan error)
	go func() {
		ended <- client.Work(ctx, WorkConfig{Queue: "q", Prefetch: 3, Name: "w"}, func(_ context.Context, d Delivery) error {
			if started = append(started, d.ID); d.ID == "c" {
				stop()
			}
			return map[string]error{"b": Reject(errBad), "c": errBad}[d.ID]
		})
	}()
	rejection := next(t, rejected)
	expectEqual(t, "the name in the rejection", rejection.request.WorkerName, "w")
	rejection.respond <- &pb.SettleResponse{}
	notStarted := map[bool]string{}
	for range 2 {
		release := next(t, released)
		notStarted[release.request.NotStarted] = release.request.WorkerName
		release.respond <- &pb.SettleResponse{}
	}
	next(t, acknowledged).respond <- &pb.SettleResponse{}
	expectEqual(t, "the worker's error", next(t, ended), nil)
	expectEqual(t, "releases", notStarted, map[bool]string{false: "w", true: "w"})
	expectEqual(t, "calls", started, []string{"a", "b", "c"})
	expectEqual(t, "counters", client.Counters(), Counters{Handled: 1, HandlerFailures: 2})
}

func TestAnAcknowledgementBringsTheNextMessageInsteadOfACredit(t *testing.T) {
	acknowledged, released := make(calls[pb.AcknowledgeRequest], 10), make(calls[pb.ReleaseRequest], 10)
	leased := func(id string) *pb.ReceiveResponse {
		return &pb.ReceiveResponse{Messages: []*pb.QueueMessage{{Id: id, Receipt: id}}}
	}
	client, _ := script{
		pb.Queues_Acknowledge_FullMethodName: acknowledged.serve,
		pb.Queues_Release_FullMethodName:     released.serve,
		pb.Queues_ReceiveStream_FullMethodName: func(stream grpc.ServerStream) error {
			for {
				var request pb.ReceiveStreamRequest
				if err := stream.RecvMsg(&request); err != nil {
					return err
				}
				expectEqual(t, "credit", request.Credit, uint32(1))
				if err := stream.SendMsg(leased("stream")); err != nil {
					return err
				}
			}
		},
	}.connect(t, Config{})
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var started []string
	ended := make(chan error)
	go func() {
		ended <- client.Work(ctx, WorkConfig{Queue: "q", Lease: time.Minute}, func(_ context.Context, d Delivery) error {
			started = append(started, d.ID)
			return nil
		})
	}()
	for _, response := range []*pb.SettleResponse{{Next: leased("next")}, {}} {
		call := next(t, acknowledged)
		expectEqual(t, "the next lease", call.request.ReceiveNext.GetLeaseMs(), uint32(60_000))
		call.respond <- response
	}
	last := next(t, acknowledged)
	stop()
	last.respond <- &pb.SettleResponse{Next: leased("late")}
	release := next(t, released)
	expectEqual(t, "the release", []any{release.request.Receipts, release.request.NotStarted}, []any{[]string{"late"}, true})
	release.respond <- &pb.SettleResponse{}
	expectEqual(t, "the worker's error", next(t, ended), nil)
	expectEqual(t, "calls", started, []string{"stream", "next", "stream"})
}

// slowQueues refuses the receipt "stale", and responds only when the test has taken the request.
type slowQueues struct {
	requests chan []string
}

func (q slowQueues) Acknowledge(_ context.Context, r *pb.AcknowledgeRequest) (*pb.SettleResponse, error) {
	q.requests <- r.Receipts
	if i := slices.Index(r.Receipts, "stale"); i >= 0 {
		return &pb.SettleResponse{Refused: []*pb.RefusedReceipt{{Index: uint32(i), Error: &pb.Error{Code: "RECEIPT_EXPIRED"}}}}, nil
	}
	return &pb.SettleResponse{}, nil
}

func TestAcknowledgementsShareARequestAndKeepTheirOwnResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queues := slowQueues{requests: make(chan []string)}
		a := acknowledgements{request: queues.Acknowledge, detached: t.Context()}
		for _, receipt := range []string{"first", "second", "stale"} {
			go func() {
				err := new(Client).useReceipt(t.Context(), "acknowledge", a.add, receipt)
				expectEqual(t, "refusal of "+receipt, err != nil, receipt == "stale")
			}()
			synctest.Wait()
		}
		expectEqual(t, "requests", [][]string{<-queues.requests, <-queues.requests}, [][]string{{"first"}, {"second", "stale"}})
		synctest.Wait()
	})
}
