package tidemill

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

const (
	// How long one call of a handler can hold up a rebalance.
	revokeTimeout = 5 * time.Minute
	// The broker's window of 4 MiB limits the memory, and holds at most this many responses. With room for all of them,
	// the reader sees a revocation however long the handler takes.
	maxQueuedResponses = 1 << 16
)

var (
	errStopping       = errors.New("the consumer is stopping")
	errPartitionMoves = errors.New("a partition moves to another member")
)

// stopped carries the handler's error for which OnError returned Stop. It does not unwrap, so that the error is never retried.
type stopped struct{ error }

func lostPartition(err error) bool {
	return errors.Is(err, errPartitionMoves) || hasCode(err, "FENCED_MEMBER", "UNKNOWN_MEMBER")
}

// subscription is one Consume stream, which is read while the handler runs.
type subscription struct {
	client      *Client
	config      ConsumeConfig
	caller      context.Context
	detached    context.Context // Has the caller's values, and ends only at the time limit of closing.
	active      context.Context // Ends when the caller stops or the stream breaks. Its cause tells which.
	close       func()
	responses   chan *pb.ConsumeResponse
	revocations atomic.Int32 // Responses with a revocation that are received and not yet committed.
}

// subscribe opens a stream. The caller must call each, which closes it.
func (c *Client) subscribe(ctx context.Context, config ConsumeConfig) *subscription {
	s := &subscription{
		client: c, config: config, detached: c.detach(ctx),
		responses: make(chan *pb.ConsumeResponse, maxQueuedResponses),
	}
	active, interrupt := context.WithCancelCause(s.detached)
	unlink := context.AfterFunc(ctx, func() { interrupt(errStopping) })
	// The stream outlives ctx, because only a member can commit.
	streamCtx, leave := context.WithCancel(s.detached)
	s.active, s.caller, s.close = active, ctx, func() { unlink(); leave() }
	go func() { interrupt(c.convert(s.read(streamCtx))) }()
	return s
}

func (s *subscription) read(ctx context.Context) error {
	stream, err := s.client.messages.Consume(ctx, &pb.ConsumeRequest{
		Topics: s.config.Topics, Pattern: s.config.Pattern, Group: s.config.Group, StartAt: s.config.Start.at,
		ReportRevocations: true, ReportFailures: true, RevokeTimeoutMs: uint32(revokeTimeout.Milliseconds()), AllowRenewal: true,
	})
	if err != nil {
		return err
	}
	for {
		response, err := stream.Recv()
		if err != nil {
			return err
		}
		if len(response.Revoked) > 0 {
			s.revocations.Add(1)
		}
		select {
		case s.responses <- response:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// interruption returns why no further record should be handled, or nil.
func (s *subscription) interruption() error {
	if s.caller.Err() != nil {
		return errStopping
	}
	if s.active.Err() != nil {
		return context.Cause(s.active)
	}
	return nil
}

// each calls process for every response, and closes the stream at the first error. It returns nil if the caller has stopped.
func (s *subscription) each(process func(*pb.ConsumeResponse) error) (err error) {
	defer s.close()
	for err == nil {
		select {
		case <-s.active.Done():
			err = s.interruption()
		case response := <-s.responses:
			if err = s.interruption(); err == nil {
				s.report(response)
				err = process(response)
			}
			if len(response.Revoked) > 0 {
				s.revocations.Add(-1)
			}
		}
	}
	if errors.Is(err, errStopping) {
		return nil
	}
	return err
}

func (s *subscription) report(response *pb.ConsumeResponse) {
	log := s.client.log
	for _, topic := range response.RecreatedTopics {
		log.Warn("the topic was deleted and created again, so its offsets start over", "topic", topic)
	}
	for _, g := range response.Gaps {
		gap := Gap{g.Topic, g.Partition, g.Gap.GetFrom(), g.Gap.GetTo(), strings.TrimPrefix(g.Gap.GetKind().String(), "KIND_")}
		if s.config.OnGap != nil {
			s.config.OnGap(gap)
		} else {
			log.Warn("records no longer exist", "topic", gap.Topic, "partition", gap.Partition, "from", gap.From, "to", gap.To, "reason", gap.Reason)
		}
	}
	for _, f := range response.Failures {
		if s.config.OnUnreadable != nil {
			s.config.OnUnreadable(f.Topic, f.Partition, itemError(f.Error))
		} else {
			log.Warn("cannot read a partition", "topic", f.Topic, "partition", f.Partition, "error", itemError(f.Error))
		}
	}
}

// handle calls the handler until it succeeds or the record is skipped, and calls prepare before each attempt.
func (s *subscription) handle(r *pb.ConsumedRecord, handler func(context.Context, ConsumedRecord) error, prepare func() error) error {
	record := ConsumedRecord{r.Topic, r.Partition, r.Offset, r.Key, r.Value, decodeHeaders(r.Headers), time.UnixMilli(r.TimestampMs)}
	for b := (backoff{}); ; {
		if err := prepare(); err != nil {
			return err
		}
		if err := s.interruption(); err != nil {
			return err
		}
		err := s.client.protect(func() error { return handler(s.detached, record) })
		if s.detached.Err() != nil {
			return errStopping // A handler that returns after it was cancelled may not have done its work.
		}
		if err == nil {
			return nil
		}
		action := Retry
		if s.config.OnError != nil {
			action = s.config.OnError(record, err)
		} else {
			s.client.log.Warn("retrying: the handler failed", "topic", r.Topic, "partition", r.Partition, "offset", r.Offset, "error", err)
		}
		switch action {
		case Skip:
			return nil
		case Stop:
			return stopped{err}
		}
		if sleep(s.active, b.next(err)) && s.revocations.Load() > 0 {
			return errPartitionMoves
		}
	}
}
