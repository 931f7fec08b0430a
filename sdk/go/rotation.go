package tidemill

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// The kubelet needs a minute or two to replace the file of a rotated credential.
const rotationGrace = 5 * time.Minute

// rotation decides whether a refused credential may soon be replaced. It sees the calls only if the credential is in a file.
type rotation struct {
	onRefusal func() // Optional.

	mu           sync.Mutex
	worked       bool
	firstRefusal time.Time // Since the credential last worked.
}

// observe takes note of a response, for which err is nil, or of a failure.
func (r *rotation) observe(err error) {
	if err != nil && status.Code(err) != codes.Unauthenticated {
		return
	}
	refused := err != nil && convert(err).Code != "AUTHENTICATION_EXPIRED"
	if err != nil && r.onRefusal != nil {
		r.onRefusal()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !refused {
		r.worked, r.firstRefusal = true, time.Time{}
	} else if r.firstRefusal.IsZero() {
		r.firstRefusal = time.Now()
	}
}

func (r *rotation) mayBeUnderWay() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.worked && (r.firstRefusal.IsZero() || time.Since(r.firstRefusal) < rotationGrace)
}

// convert converts the failure of one of the client's own calls, for which a retry can cure a refused credential.
func (c *Client) convert(err error) *Error {
	e := convert(err)
	if e.Code == "UNAUTHENTICATED" && c.rotation.mayBeUnderWay() {
		curable := *e
		curable.Retryable = true
		return &curable
	}
	return e
}

func (r *rotation) interceptCall(
	ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	err := invoke(ctx, method, request, response, conn, options...)
	r.observe(err)
	return err
}

func (r *rotation) interceptStream(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, options...)
	if err != nil {
		return nil, err
	}
	return observedStream{stream, r}, nil
}

type observedStream struct {
	grpc.ClientStream
	rotation *rotation
}

func (s observedStream) RecvMsg(response any) error {
	err := s.ClientStream.RecvMsg(response)
	s.rotation.observe(err)
	return err
}
