package tidemill

import (
	"time"

	"google.golang.org/protobuf/proto"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

const (
	// The encoded records of a request. With its other fields, it stays below 1 MiB, which is nginx's default limit.
	maxRequestBytes = 1<<20 - 16<<10
	// The limit for Send.
	maxRequestRecords = 10_000
	// The limit for PublishBatch.
	maxBatchRecords = 32_768
	// The limit for Publish, and for the outputs in a request.
	maxListRecords = 100_000
	// Results are allocated in groups of up to this many.
	maxResultGroup = 256
)

// batch holds the records or messages that were accepted for one request.
type batch struct {
	encoded  []byte // A RecordList, or the messages of a SendRequest.
	entries  []entry
	size     int64 // The room that it takes.
	outcomes *outcomes
	spare    []Result // For the next records.
	resolved int      // Only the lane's goroutine uses it.
}

// entry is what a batch knows about one record. It has no pointer, so the garbage collector need not scan the entries.
type entry struct {
	accepted time.Duration // Since the lane was created.
	end      uint32        // Of its bytes in the batch.
	async    bool
}

// addItem copies an item into the last batch. It adds a batch if that one is full, or is among the first sealed ones.
func addItem(batches []*batch, sealed, maxRecords int, it *item, e entry) []*batch {
	if len(batches) == sealed {
		batches = append(batches, &batch{outcomes: &outcomes{}})
	} else if full := batches[len(batches)-1]; len(full.entries) >= maxRecords || len(full.encoded)+it.maxEncodedBytes() > maxRequestBytes {
		// The next batch is likely to be as large, and then need not grow.
		encoded := make([]byte, 0, min(len(full.encoded)+len(full.encoded)/16, maxRequestBytes))
		batches = append(batches, &batch{encoded: encoded, entries: make([]entry, 0, len(full.entries)), outcomes: &outcomes{}})
	}
	b := batches[len(batches)-1]
	b.encoded = it.appendTo(reserve(b.encoded, it.maxEncodedBytes()))
	e.end = uint32(len(b.encoded))
	b.entries, b.size = append(reserve(b.entries, 1), e), b.size+it.size
	return batches
}

// reserve makes room for more elements by doubling. Append grows a large slice by only a quarter, and so copies it many times.
func reserve[T any](slice []T, more int) []T {
	if cap(slice)-len(slice) >= more {
		return slice
	}
	return append(make([]T, 0, len(slice)+max(len(slice), more)), slice...)
}

// lastResult returns the Result of the record that was just added.
func (b *batch) lastResult() *Result {
	if len(b.spare) == 0 {
		b.spare = make([]Result, min(len(b.entries), maxResultGroup))
	}
	result := &b.spare[0]
	*result, b.spare = Result{b.outcomes, len(b.entries) - 1}, b.spare[1:]
	return result
}

func (b *batch) bytesOf(index int) []byte {
	if index == 0 {
		return b.encoded[:b.entries[0].end]
	}
	return b.encoded[b.entries[index-1].end:b.entries[index].end]
}

// publishRequest turns an encoded RecordList into a request for Publish.
func (d destination) publishRequest(encoded []byte) (*pb.PublishRequest, error) {
	var list pb.RecordList
	if err := proto.Unmarshal(encoded, &list); err != nil {
		return nil, invalid("cannot encode the records: %v", err)
	}
	return &pb.PublishRequest{Topic: d.name, Partition: d.namedPartition(), Records: list.Records}, nil
}

// request is a batch on its way to the broker, or what remains of one after records have expired or it was halved.
type request struct {
	batch     *batch
	indexes   []int // Of its records in the batch. Nil means all.
	encoded   []byte
	deadline  time.Time // No retry starts after it.
	publisher *pb.Publisher
	attempt   *attempt      // The last one.
	states    []recordState // Nil while no record has been looked at singly.
}

type recordState struct {
	resolved bool
	inDoubt  bool  // An attempt may have written it.
	failure  error // Of the last attempt.
}

func (s *recordState) note(failure *Error) {
	s.failure, s.inDoubt = failure, s.inDoubt || failure.leavesDoubt()
}

func (r *request) count() int {
	if r.indexes == nil {
		return len(r.batch.entries)
	}
	return len(r.indexes)
}

// index returns the place in the batch of the request's record i.
func (r *request) index(i int) int {
	if r.indexes == nil {
		return i
	}
	return r.indexes[i]
}

func (r *request) state(i int) *recordState {
	if r.states == nil {
		r.states = make([]recordState, r.count())
	}
	return &r.states[i]
}

// unresolved returns the numbers of the request's records that have no outcome yet.
func (r *request) unresolved() (records []int) {
	if r.batch.resolved == len(r.batch.entries) {
		return nil
	}
	for i := range r.count() {
		if !r.state(i).resolved {
			records = append(records, i)
		}
	}
	return records
}

// subset returns a new request for at least one of this one's records.
func (r *request) subset(records []int) *request {
	part := &request{batch: r.batch, deadline: r.deadline}
	for _, i := range records {
		part.indexes = append(part.indexes, r.index(i))
		part.encoded = append(part.encoded, r.batch.bytesOf(r.index(i))...)
	}
	return part
}
