package tidemill

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

type batchCall = call[pb.PublishBatchRequest]

// publishing is a client whose requests the test answers.
type publishing struct {
	*Client
	t        *testing.T
	warnings logLines
	batches  calls[pb.PublishBatchRequest]
	previous chan *pb.Publisher // Of each InitPublisher.
	results  map[string]*Result // By key.
	limit    atomic.Uint32      // The broker's max_in_flight.
}

// startPublishing has InitPublisher return the sequence after the previous one, or else first.
func startPublishing(t *testing.T, config Config, first uint32) *publishing {
	t.Parallel()
	p := &publishing{
		t: t, batches: make(calls[pb.PublishBatchRequest], 100),
		previous: make(chan *pb.Publisher, 100), results: map[string]*Result{},
	}
	p.limit.Store(4)
	p.Client, p.warnings = script{
		pb.Messages_PublishBatch_FullMethodName: p.batches.serve,
		pb.Messages_InitPublisher_FullMethodName: func(stream grpc.ServerStream) error {
			var request pb.InitPublisherRequest
			err := stream.RecvMsg(&request)
			publisher := &pb.Publisher{Id: 7, Sequence: first, Partitions: 2}
			if p.previous <- request.Previous; request.Previous != nil {
				publisher.Sequence = request.Previous.Sequence + 1
			}
			return errors.Join(err, stream.SendMsg(&pb.InitPublisherResponse{Publisher: publisher, MaxInFlight: p.limit.Load()}))
		},
	}.connect(t, config)
	return p
}

// add publishes a record for each letter, which is its key. All are accepted before the lane can take any.
func (p *publishing) add(keys string, size int) {
	to := destination{name: "t"}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, key := range keys {
		it := must((&Record{Key: []byte{byte(key)}, Value: make([]byte, size)}).item())
		if err := p.room.acquire(p.t.Context(), to, it.size); err != nil {
			p.t.Error(err)
		}
		p.results[string(key)] = p.laneTo(to).add(&it, true)
	}
}

// expect receives the next call of PublishBatch.
func (p *publishing) expect(keys string, sequence uint32, afterPrevious bool) batchCall {
	p.t.Helper()
	c := next(p.t, p.batches)
	records := must(destination{}.publishRequest(c.request.Records)).Records
	expectEqual(p.t, "keys, sequence and after_previous",
		[]any{keysOf(records), c.request.Publisher.Sequence, c.request.AfterPrevious}, []any{keys, sequence, afterPrevious})
	return c
}

// fly puts one request for each string in flight.
func (p *publishing) fly(requests ...string) (flight []batchCall) {
	p.t.Helper()
	for i, keys := range requests {
		p.add(keys, minFurtherBytes)
		flight = append(flight, p.expect(keys, uint32(i), i > 0))
	}
	return flight
}

func keysOf(records []*pb.Record) (keys string) {
	for _, record := range records {
		keys += string(record.Key)
	}
	return keys
}

// write responds that all records are in partition 0 from this offset on.
func write(c batchCall, offset int64) {
	count := len(must(destination{}.publishRequest(c.request.Records)).Records)
	c.respond <- &pb.PublishBatchResponse{
		Runs:      []*pb.PublishedRun{{Count: uint32(count), BaseOffset: offset}},
		Publisher: &pb.Publisher{Id: 7, Sequence: c.request.Publisher.Sequence + 1, Partitions: 3},
	}
}

func (p *publishing) outcome(key string) (Position, error) {
	p.t.Helper()
	next(p.t, p.results[key].Done())
	return p.results[key].Wait(p.t.Context())
}

func (p *publishing) expectOffsets(keys string, want ...int64) {
	p.t.Helper()
	for i, key := range strings.Split(keys, "") {
		if position, err := p.outcome(key); err != nil || position.Offset != want[i] {
			p.t.Errorf("record %s: %+v, %v", key, position, err)
		}
	}
}

func (p *publishing) expectFailure(key string, kind error) {
	p.t.Helper()
	if _, err := p.outcome(key); !errors.Is(err, kind) {
		p.t.Errorf("record %s: got %v, want %v", key, err, kind)
	}
}

var (
	notReady = refusal(codes.Unavailable, "NOT_READY", "", 0)
	broken   = status.Error(codes.Unavailable, "the connection broke")
	denied   = refusal(codes.PermissionDenied, "PERMISSION_DENIED", "", 0)
)

func TestRecordsAreEncodedAsTheStubsWouldDoIt(t *testing.T) {
	var batches []*batch
	long := make([]byte, 300)
	for _, record := range []Record{
		{}, {Key: []byte{}, Value: long, Timestamp: time.UnixMilli(-5)},
		{Value: []byte{}, Headers: Headers{{"a", nil}, {"", []byte{}}, {"c", long}}, Traceparent: "p"},
	} {
		batches = addItem(batches, 0, maxBatchRecords, new(must(record.item())), entry{})
	}
	want := &pb.RecordList{Records: []*pb.Record{
		{}, {Key: []byte{}, Value: long, TimestampMs: -5},
		{Value: []byte{}, Headers: []*pb.Header{{Key: "a"}, {Value: []byte{}}, {Key: "c", Value: long}, {Key: "traceparent", Value: []byte("p")}}},
	}}
	var got pb.RecordList
	if err := proto.Unmarshal(batches[0].encoded, &got); err != nil || !proto.Equal(&got, want) {
		t.Errorf("got %v, %v", &got, err)
	}
}

func TestARequestHasAtLeastOneRecordAndStaysBelowOneMebibyte(t *testing.T) {
	for size, want := range map[int]int{2 << 20: 1, 256 << 10: 3, 100: 9924, 0: maxBatchRecords} {
		var batches []*batch
		for it := must((&Record{Value: make([]byte, size)}).item()); len(batches) < 2; {
			batches = addItem(batches, 0, maxBatchRecords, &it, entry{})
		}
		request := &pb.PublishBatchRequest{Topic: strings.Repeat("t", 255), Records: batches[0].encoded}
		expectEqual(t, "records, and whether they fit", []any{len(batches[0].entries), proto.Size(request) < 1<<20}, []any{want, want > 1})
	}
}

func TestASmallRequestThatIsFullDoesNotHoldUpTheNext(t *testing.T) {
	p := startPublishing(t, Config{}, 0)
	p.fly("a")
	p.add("b", 1)
	p.add("c", maxRequestBytes)
	sequences := next(t, p.batches).request.Publisher.Sequence + next(t, p.batches).request.Publisher.Sequence
	expectEqual(t, "the sum of the sequences", sequences, 1+2)
}

func TestFourLargeRequestsAreInFlightAndSmallOnesWait(t *testing.T) {
	p := startPublishing(t, Config{}, 0)
	flight := p.fly("a", "b", "c", "d")
	p.add("e", minFurtherBytes)
	write(flight[0], 0)
	// The partitions come from the first response, so the request has waited for it.
	flight = append(flight, p.expect("e", 4, true))
	expectEqual(t, "partitions", flight[4].request.Publisher.Partitions, 3)
	p.add("fg", 1)
	for i := 4; i > 0; i-- {
		write(flight[i], int64(i))
	}
	write(p.expect("fg", 5, false), 5)
	p.expectOffsets("abcdefg", 0, 1, 2, 3, 4, 5, 6)
	expectEqual(t, "counters", p.Counters(), Counters{Published: 7})
	expectEqual(t, "calls of InitPublisher", len(p.previous), 1)
}

func TestALimitOfZeroMeansOneRequestInFlight(t *testing.T) {
	p := startPublishing(t, Config{}, 0)
	p.limit.Store(0)
	first := p.fly("a")[0]
	p.add("b", minFurtherBytes)
	write(first, 0)
	write(p.expect("b", 1, false), 1)
	p.expectOffsets("ab", 0, 1)
}

func TestNoRequestFollowsTheLastSequenceInFlight(t *testing.T) {
	p := startPublishing(t, Config{}, lastSequence)
	p.add("ab", maxRequestBytes)
	p.expect("a", lastSequence, false).respond <- &pb.PublishBatchResponse{Runs: []*pb.PublishedRun{{Count: 1}}, Publisher: &pb.Publisher{Id: 8}}
	p.expect("b", 0, false)
}

func TestAfterAFailureTheRequestsAreRepeatedInOrder(t *testing.T) {
	p := startPublishing(t, Config{}, 0)
	flight := p.fly("a", "b")
	flight[1].respond <- notReady
	flight[0].respond <- broken
	again := p.expect("a", 0, false)
	p.add("c", minFurtherBytes)
	write(again, -1)
	write(p.expect("b", 1, false), 1)
	write(p.expect("c", 2, false), 2)
	p.expectOffsets("abc", -1, 1, 2)
	expectEqual(t, "warnings", len(p.warnings), 1)
}

func TestRequestsBehindAHalvedOneGetNewPublishers(t *testing.T) {
	p := startPublishing(t, Config{}, 0)
	flight, refused := p.fly("ab", "c"), refusal(codes.InvalidArgument, "KEY_REQUIRED", "", 0)
	flight[0].respond <- refused
	flight[1].respond <- broken
	write(p.expect("a", 2, false), 0)
	p.expect("b", 3, false).respond <- refused
	p.expect("c", 4, false).respond <- denied
	if err := p.Flush(t.Context()); !hasCode(err, "KEY_REQUIRED") {
		t.Errorf("Flush returned %v", err)
	}
	p.expectOffsets("a", 0)
	p.expectFailure("b", ErrNotWritten)
	p.expectFailure("c", ErrNotWritten) // Its broken attempt cannot have written it.
	expectEqual(t, "counters", p.Counters(), Counters{Published: 1, PublishFailures: 2})
}

func TestDoubtOutlastsARefusalAndLaterRequestsKeepTheirPublishers(t *testing.T) {
	p := startPublishing(t, Config{}, 0)
	flight := p.fly("a", "b")
	flight[0].respond <- broken
	flight[1].respond <- broken
	p.expect("a", 0, false).respond <- denied
	write(p.expect("b", 1, false), 1)
	p.expectFailure("a", ErrOutcomeUnknown)
	p.expectOffsets("b", 1)
}

func TestAWrittenRecordDoesNotWaitForTheRetryOfItsNeighbours(t *testing.T) {
	p := startPublishing(t, Config{}, 0)
	p.add("abcd", 1)
	response := func(last *pb.PublishedRun) *pb.PublishBatchResponse {
		return &pb.PublishBatchResponse{
			Partitions: []uint32{1, 0, 1, 1},
			Runs:       []*pb.PublishedRun{{Partition: 1, Count: 2, BaseOffset: 10}, {Count: 1, BaseOffset: 5}, last},
		}
	}
	full := &pb.Error{Code: "OVERLOADED", Retryable: true}
	p.expect("abcd", 0, false).respond <- response(&pb.PublishedRun{Partition: 1, Count: 1, BaseOffset: -1, Error: full})
	p.expectOffsets("abc", 10, 5, 11)
	again := p.expect("abcd", 0, false)
	expectEqual(t, "the last record is done", isClosed(p.results["d"].Done()), false)
	again.respond <- response(&pb.PublishedRun{Partition: 1, Count: 1, BaseOffset: 20})
	expectEqual(t, "the last position", must(p.outcome("d")), Position{Partition: 1, Offset: 20})
}

func TestAResponseThatLacksARecordLeavesItInDoubt(t *testing.T) {
	p := startPublishing(t, Config{}, 0)
	p.add("ab", 1)
	p.expect("ab", 0, false).respond <- &pb.PublishBatchResponse{Runs: []*pb.PublishedRun{{Count: 1}}}
	p.expectFailure("b", ErrOutcomeUnknown)
}

func TestOnlyTheRecordsThatHaveWaitedForTooLongExpire(t *testing.T) {
	p := startPublishing(t, Config{}, 0)
	first := p.fly("a")[0]
	p.add("bc", 1)
	p.mu.Lock()
	p.lanes[destination{name: "t"}].batches[1].entries[0].accepted -= time.Hour
	p.mu.Unlock()
	write(first, 0)
	write(p.expect("c", 1, false), 1)
	p.expectFailure("b", ErrNotWritten)
	p.expectOffsets("c", 1)
}

func TestAcceptingARecordAllocatesAlmostNothing(t *testing.T) {
	batches := make(calls[pb.PublishBatchRequest], 100)
	client, _ := script{pb.Messages_PublishBatch_FullMethodName: batches.serve}.connect(t, Config{})
	ctx, record := t.Context(), Record{Key: []byte("key"), Value: make([]byte, 100)}
	client.PublishAsync(ctx, "t", record)
	next(t, batches)
	// The average is rounded down.
	expectEqual(t, "allocations", testing.AllocsPerRun(10_000, func() { client.PublishAsync(ctx, "t", record) }), 0)
}

func TestAQueueWithOnePartitionNamesNone(t *testing.T) {
	sent := make(chan uint32, 1)
	client, _ := script{pb.Queues_CreateQueue_FullMethodName: func(stream grpc.ServerStream) error {
		var request pb.CreateQueueRequest
		err := stream.RecvMsg(&request)
		sent <- request.Partitions
		return errors.Join(err, stream.SendMsg(&pb.Queue{}))
	}}.connect(t, Config{})
	for given, want := range map[uint32]uint32{0: 0, 1: 0, 2: 2} {
		expectEqual(t, "the error", client.CreateQueue(t.Context(), "q", QueueConfig{Partitions: given}), nil)
		expectEqual(t, "the partitions", next(t, sent), want)
	}
}
