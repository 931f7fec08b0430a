package tidemill

import (
	"context"
	"io"
	"slices"
	"testing"

	"google.golang.org/grpc"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// brokerStream is the broker's side of a ConsumeStream, which the test drives.
type brokerStream struct {
	t         *testing.T
	start     *pb.ConsumeStreamStart
	responses chan any                      // Takes a response, or the error that ends the stream. io.EOF ends it with OK.
	requests  chan *pb.ConsumeStreamRequest // Nil stands for the client's closing of its side.
	unread    []*pb.PartitionUpdate
	commitNow bool // A request has had it.
}

// serveStreams passes each ConsumeStream to the test.
func serveStreams(t *testing.T, s script) <-chan *brokerStream {
	streams := make(chan *brokerStream, 100)
	s[pb.Messages_ConsumeStream_FullMethodName] = func(stream grpc.ServerStream) error {
		var first pb.ConsumeStreamRequest
		if err := stream.RecvMsg(&first); err != nil {
			return err
		}
		own := &brokerStream{t: t, start: first.Start, responses: make(chan any, 100), requests: make(chan *pb.ConsumeStreamRequest, 10_000)}
		go func() {
			defer close(own.requests)
			for request := new(pb.ConsumeStreamRequest); stream.RecvMsg(request) == nil; request = new(pb.ConsumeStreamRequest) {
				own.requests <- request
			}
		}()
		for streams <- own; ; {
			select {
			case <-stream.Context().Done():
				return stream.Context().Err()
			case response := <-own.responses:
				err, ends := response.(error)
				if !ends {
					err = stream.SendMsg(response)
				}
				if err == io.EOF {
					return nil
				} else if err != nil {
					return err
				}
			}
		}
	}
	return streams
}

// assign assigns partitions of the topic "t" from offset 0. The id of each is its index plus 100.
func (s *brokerStream) assign(partitions ...uint32) {
	response := &pb.ConsumeStreamResponse{Confirmed: true}
	for _, index := range partitions {
		response.Assigned = append(response.Assigned, &pb.PartitionAssignment{Id: 100 + uint64(index), Topic: "t", Partition: index, Grant: []byte{byte(index)}})
	}
	s.responses <- response
}

// delivery has one stored batch with a record for each offset.
func delivery(id, rewinds uint64, from, to int64) *pb.PartitionDelivery {
	var data []byte
	for delta := range to - from {
		data = append(data, storedRecord(delta, nil, []byte("v"))...)
	}
	return &pb.PartitionDelivery{
		Assignment: id, Rewinds: rewinds, Offset: from, NextOffset: to, Batches: []*pb.FetchedBatch{storedBatch(from, 0, int(to-from), data)},
	}
}

func (s *brokerStream) deliver(deliveries ...*pb.PartitionDelivery) {
	s.responses <- &pb.ConsumeStreamResponse{Deliveries: deliveries, Confirmed: true}
}

// await returns the first update of an assignment that matches, and forgets the assignment's updates before it.
func (s *brokerStream) await(id uint64, matches func(*pb.PartitionUpdate) bool) *pb.PartitionUpdate {
	s.t.Helper()
	for {
		i := slices.IndexFunc(s.unread, func(u *pb.PartitionUpdate) bool { return u.Assignment == id })
		if i < 0 {
			request := next(s.t, s.requests)
			if request == nil {
				s.t.Fatalf("the client has closed its side before the update of assignment %d", id)
			}
			s.unread, s.commitNow = append(s.unread, request.Updates...), s.commitNow || request.CommitNow
			continue
		}
		update := s.unread[i]
		if s.unread = slices.Delete(s.unread, i, i+1); matches(update) {
			return update
		}
	}
}

// expectAction checks the next action of an assignment, and the progress that comes with it.
func (s *brokerStream) expectAction(id uint64, action string, processed int64) {
	s.t.Helper()
	update := s.await(id, func(u *pb.PartitionUpdate) bool { return u.Action != 0 })
	expectEqual(s.t, "action and progress", []any{update.Action.String(), update.GetProcessed()}, []any{"PARTITION_ACTION_" + action, processed})
}

func (s *brokerStream) expectProgress(id uint64, processed int64) {
	s.t.Helper()
	update := s.await(id, func(u *pb.PartitionUpdate) bool { return u.GetProcessed() >= processed })
	expectEqual(s.t, "progress", update.GetProcessed(), processed)
}

// endAfterClient ends the stream once the client has closed its side. It returns the last progress of the unread updates.
func (s *brokerStream) endAfterClient(err error) map[uint64]int64 {
	s.t.Helper()
	for request := next(s.t, s.requests); request != nil; request = next(s.t, s.requests) {
		s.unread = append(s.unread, request.Updates...)
	}
	s.responses <- err
	progress := map[uint64]int64{}
	for _, update := range s.unread {
		if update.Processed != nil {
			progress[update.Assignment] = *update.Processed
		}
	}
	return progress
}

// consuming is a running consumer of the topic "t" in the group "g", whose broker and handler the test plays.
type consuming struct {
	*Client
	*brokerStream // The current one.
	warnings      logLines
	streams       <-chan *brokerStream
	deadLetters   calls[pb.PublishDeadLetterRequest]
	calls         chan handlerCall
	stop          func()
	ended         chan error
}

type handlerCall struct {
	ctx       context.Context
	partition uint32
	offsets   []int64
	records   []ConsumedRecord
	result    chan error
}

// inHandler is a result that the handler runs instead of returning it.
type inHandler func() error

func (inHandler) Error() string { return "not run" }

// startConsuming starts a confirmed member. It uses the batch handler if there is a BatchSize.
func startConsuming(t *testing.T, config ConsumeConfig) *consuming {
	return startMember(t, config, false)
}

func startMember(t *testing.T, config ConsumeConfig, transforms bool) *consuming {
	t.Parallel()
	c := &consuming{deadLetters: make(calls[pb.PublishDeadLetterRequest], 100), calls: make(chan handlerCall, 100), ended: make(chan error, 1)}
	s := script{pb.Messages_PublishDeadLetter_FullMethodName: c.deadLetters.serve}
	c.streams = serveStreams(t, s)
	c.Client, c.warnings = s.connect(t, Config{})
	handle := func(ctx context.Context, records []ConsumedRecord) error {
		own := handlerCall{ctx: ctx, partition: records[0].Partition, records: slices.Clone(records), result: make(chan error, 1)}
		for _, record := range records {
			own.offsets = append(own.offsets, record.Offset)
		}
		clear(records) // The library must not depend on the list that it has passed.
		c.calls <- own
		select {
		case err := <-own.result:
			if run, ok := err.(inHandler); ok {
				return run()
			}
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	ctx, stop := context.WithCancel(t.Context())
	c.stop, config.Topics, config.Group = stop, []string{"t"}, "g"
	go func() {
		if transforms {
			c.ended <- c.Transform(ctx, "", config, func(ctx context.Context, r ConsumedRecord) ([]Output, error) {
				err := handle(ctx, []ConsumedRecord{r})
				if outputs, ok := err.(returned); ok {
					return outputs, nil
				}
				return nil, err
			})
		} else if config.BatchSize > 0 {
			c.ended <- c.ConsumeBatches(ctx, config, handle)
		} else {
			c.ended <- c.Consume(ctx, config, func(ctx context.Context, r ConsumedRecord) error { return handle(ctx, []ConsumedRecord{r}) })
		}
	}()
	c.brokerStream = next(t, c.streams)
	c.responses <- &pb.ConsumeStreamResponse{Resumable: true, SupportsModes: true, GivesUp: config.DeadLetterTopic != "", ResumeToken: []byte("token"), Confirmed: true}
	return c
}

// expectCall waits for the next call of the handler, and returns the channel for its result.
func (c *consuming) expectCall(partition uint32, offsets ...int64) chan<- error {
	c.t.Helper()
	got := next(c.t, c.calls)
	expectEqual(c.t, "partition and offsets", []any{got.partition, got.offsets}, []any{partition, offsets})
	return got.result
}

// finish stops the consumer in order, and checks that the handler has had no further call.
func (c *consuming) finish() map[uint64]int64 {
	c.t.Helper()
	c.stop()
	progress := c.endAfterClient(io.EOF)
	expectEqual(c.t, "the consumer's error", next(c.t, c.ended), nil)
	expectEqual(c.t, "further calls", len(c.calls), 0)
	return progress
}
