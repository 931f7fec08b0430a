package tidemill

import (
	"context"
	"io"
	"iter"
	"strings"
	"testing"
	"time"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// collect returns the offsets of all records, and the last item's error.
func collect(records iter.Seq2[ConsumedRecord, error]) (offsets []int64, last error) {
	for record, err := range records {
		if last = err; err == nil {
			offsets = append(offsets, record.Offset)
		}
	}
	return offsets, last
}

func TestAReaderResumesWithItsOffsetsAndEnds(t *testing.T) {
	s := script{}
	streams := serveStreams(t, s)
	client, _ := s.connect(t, Config{})
	result := make(chan []any)
	go func() {
		offsets, err := collect(client.Read(t.Context(), "t", ReadConfig{Partition: new(uint32(2)), Offset: new(int64(5)), UntilEnd: true}))
		result <- []any{offsets, err}
	}()
	for _, step := range []struct {
		from, to int64
		ends     int
		end      error
	}{{5, 7, 0, broken}, {7, 9, 1, io.EOF}} {
		stream := next(t, streams)
		start := stream.start
		expectEqual(t, "the start", []any{start.Consume.Offsets[0].Offset, start.Partitions, start.UntilEnd, len(start.Ends)},
			[]any{step.from, []uint32{2}, true, step.ends})
		stream.responses <- &pb.ConsumeStreamResponse{
			Assigned:   []*pb.PartitionAssignment{{Id: 1, Topic: "t", Partition: 2, Offset: step.from, End: new(int64(9))}},
			Deliveries: []*pb.PartitionDelivery{delivery(1, 0, step.from, step.to)},
		}
		stream.expectProgress(1, step.to)
		stream.responses <- step.end
	}
	expectEqual(t, "offsets and error", next(t, result), []any{[]int64{5, 6, 7, 8}, nil})
}

func TestAReadToTheEndFailsIfItCannotBeComplete(t *testing.T) {
	t.Parallel()
	assigned := []*pb.PartitionAssignment{{Id: 1, End: new(int64(3))}}
	open := []*pb.ConsumeFailure{{Error: &pb.Error{Message: "a transaction is open"}}}
	for want, first := range map[string]*response{
		"no progress for 3s; the last error was: a transaction is open": {Assigned: assigned, Failures: open},
		"deleted before it was read":                                    {Assigned: assigned, Lost: []uint64{1}},
	} {
		client, _ := script{pb.Messages_ConsumeStream_FullMethodName: sendAndStay(first)}.connect(t, Config{})
		if first.Failures != nil {
			client.stallLimit = 3 * time.Second
		}
		if _, err := collect(client.Read(t.Context(), "t", ReadConfig{UntilEnd: true})); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestAReaderEndsWithTheErrorOfItsContextOrClient(t *testing.T) {
	for _, want := range []error{context.Canceled, ErrClosed} {
		client, _ := script{pb.Messages_ConsumeStream_FullMethodName: respondWith(&pb.ConsumeStreamResponse{
			Assigned: []*pb.PartitionAssignment{{Id: 1}}, Deliveries: []*pb.PartitionDelivery{delivery(1, 0, 0, 3)},
		})}.connect(t, Config{})
		ctx, cancel := context.WithCancel(t.Context())
		var got []error
		for _, err := range client.Read(ctx, "t", ReadConfig{}) {
			if got = append(got, err); want == ErrClosed {
				expectEqual(t, "closing", client.Close(), nil)
			} else {
				cancel()
			}
		}
		cancel()
		expectEqual(t, "items", got, []error{nil, want})
	}
}
