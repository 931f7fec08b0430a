package tidemill

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/grpc"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// The broker's limit for a request.
const maxReceipts = 10_000

// acknowledgements lets the receipts that become due while a request is in flight share the next one.
type acknowledgements struct {
	queue    string
	detached context.Context // Has the caller's values, and ends only at the time limit of closing.
	// request makes one request, and may ask for the next messages with it.
	request func(context.Context, *pb.AcknowledgeRequest) (*pb.SettleResponse, error)

	mu      sync.Mutex
	pending []*acknowledgement // The first one is in flight.
}

// acknowledgement is one shared request.
type acknowledgement struct {
	receipts []string
	done     chan struct{} // The remaining fields are valid once it is closed.
	refused  map[uint32]*pb.Error
	err      error
}

// add makes one attempt to acknowledge a receipt. It responds as Acknowledge would to a request with only that receipt.
func (a *acknowledgements) add(ctx context.Context, receipt string, _ ...grpc.CallOption) (*pb.SettleResponse, error) {
	a.mu.Lock()
	if len(a.pending) < 2 || len(a.pending[len(a.pending)-1].receipts) == maxReceipts {
		a.pending = append(a.pending, &acknowledgement{done: make(chan struct{})})
	}
	shared := a.pending[len(a.pending)-1]
	index := uint32(len(shared.receipts))
	shared.receipts = append(shared.receipts, receipt)
	if len(a.pending) == 1 {
		go a.send(shared)
	}
	a.mu.Unlock()
	select {
	case <-shared.done:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if failure, refused := shared.refused[index]; refused {
		return &pb.SettleResponse{Refused: []*pb.RefusedReceipt{{Error: failure}}}, nil
	}
	return nil, shared.err
}

// send makes one request, and then starts the next.
func (a *acknowledgements) send(shared *acknowledgement) {
	ctx, cancel := context.WithTimeout(a.detached, settleTimeout)
	defer cancel()
	response, err := a.request(ctx, &pb.AcknowledgeRequest{Queue: a.queue, Receipts: shared.receipts})
	shared.refused, shared.err = map[uint32]*pb.Error{}, err
	for _, refused := range response.GetRefused() {
		shared.refused[refused.Index] = refused.Error
	}
	close(shared.done)
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.pending = slices.Delete(a.pending, 0, 1); len(a.pending) > 0 {
		go a.send(a.pending[0])
	}
}
