package tidemill

import (
	"context"
	"errors"
	"io"
	"iter"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// ReadConfig says which records of a topic to read. The zero value reads all partitions from their earliest records, for ever.
type ReadConfig struct {
	Start     Start
	Partition *uint32 // The default is all partitions.
	Offset    *int64  // The first offset to read. It requires Partition, and takes precedence over Start.
	// UntilEnd stops where the partitions ended when reading began.
	UntilEnd bool

	// OnGap is called for records that were deleted or lost before they were read. The default logs a warning.
	OnGap func(Gap)
	// OnUnreadable is called about every 10 seconds for a partition that cannot be read. The default logs a warning.
	OnUnreadable func(topic string, partition uint32, err error)
}

// Read returns the records of a topic, each partition's in order, without a group and without commits. It continues after
// errors that a retry can cure, and repeats no record. Each loop over the result starts anew.
//
// An error is the last item. That includes the error of ctx when it ends, and [ErrClosed] when the client is closed.
func (c *Client) Read(ctx context.Context, topic string, config ReadConfig) iter.Seq2[ConsumedRecord, error] {
	return func(yield func(ConsumedRecord, error) bool) {
		r := &reader{
			notifier: notifier{c.log, config.OnGap, config.OnUnreadable},
			client:   c, topic: topic, config: config, caller: ctx, yield: yield,
			streams: reopener{client: c, what: "read " + topic}, next: offsets{}, ends: offsets{},
		}
		if err := r.run(); err != nil && !errors.Is(err, errLoopLeft) {
			yield(ConsumedRecord{}, err)
		}
	}
}

var errLoopLeft = errors.New("the caller has left the loop")

// reader is one loop over the result of Read. It receives only when the caller wants the next record.
type reader struct {
	notifier
	client     *Client
	topic      string
	config     ReadConfig
	caller     context.Context
	yield      func(ConsumedRecord, error) bool
	streams    reopener
	next, ends offsets // For the next stream.
}

// offsets has an offset for some partitions of a topic.
type offsets map[uint32]int64

func (o offsets) list(topic string) (list []*pb.PartitionOffset) {
	for partition, offset := range o {
		list = append(list, &pb.PartitionOffset{Topic: topic, Partition: partition, Offset: offset})
	}
	return list
}

func (r *reader) run() error {
	switch offset := r.config.Offset; {
	case r.topic == "":
		return invalid("invalid topic: it must not be empty")
	case offset == nil:
	case r.config.Partition == nil:
		return invalid("invalid Offset %d: it requires a Partition", *offset)
	case *offset < 0:
		return invalid("invalid Offset %d: it must not be negative", *offset)
	default:
		r.next[*r.config.Partition] = *offset
	}
	ctx, cancel := context.WithCancel(r.caller)
	defer cancel()
	defer context.AfterFunc(r.client.closing, cancel)()
	for r.interruption() == nil {
		err := r.readStream(ctx)
		if err == nil || errors.Is(err, errLoopLeft) {
			return err
		}
		if r.interruption() != nil {
			break
		}
		if failure := r.client.convert(err); !failure.Retryable {
			return failure
		} else if !r.streams.pause(ctx, failure) {
			break
		}
	}
	return r.interruption()
}

func (r *reader) interruption() error {
	if r.client.closing.Err() != nil {
		return ErrClosed
	}
	return r.caller.Err()
}

func (r *reader) request() *pb.ConsumeRequest {
	return &pb.ConsumeRequest{Topics: []string{r.topic}, StartAt: r.config.Start.at, Offsets: r.next.list(r.topic), ReportFailures: true}
}

func (r *reader) emit(record ConsumedRecord) error {
	if err := r.interruption(); err != nil {
		return err
	}
	if !r.yield(record, nil) {
		return errLoopLeft
	}
	return nil
}

// readStream runs one ConsumeStream. It returns nil at the end of the partitions.
func (r *reader) readStream(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	start := &pb.ConsumeStreamStart{Consume: r.request(), UntilEnd: r.config.UntilEnd, Ends: r.ends.list(r.topic)}
	if r.config.Partition != nil {
		start.Partitions = []uint32{*r.config.Partition}
	}
	partitions := map[uint64]uint32{} // By assignment.
	stream, response, err := r.client.openConsumeStream(ctx, start)
	for ; err == nil; response, err = stream.Recv() {
		if err := r.receive(stream, response, partitions); err != nil {
			return err
		}
	}
	if err == io.EOF && r.config.UntilEnd {
		return nil
	}
	return err
}

func (r *reader) receive(stream pb.Messages_ConsumeStreamClient, response *pb.ConsumeStreamResponse, partitions map[uint64]uint32) error {
	for _, a := range response.Assigned {
		partitions[a.Id], r.next[a.Partition] = a.Partition, a.Offset
		if a.End != nil {
			r.ends[a.Partition] = *a.End
		}
		if a.Recreated {
			r.recreated(a.Topic)
		}
	}
	for _, delivery := range response.Deliveries {
		partition, assigned := partitions[delivery.Assignment]
		if !assigned {
			continue
		}
		if err := r.emitDelivery(topicPartition{r.topic, partition}, delivery); err != nil {
			return err
		}
		r.next[partition], r.streams.backoff = delivery.NextOffset, backoff{}
		update := &pb.PartitionUpdate{Assignment: delivery.Assignment, Processed: &delivery.NextOffset}
		if err := sendOn(stream, &pb.ConsumeStreamRequest{Updates: []*pb.PartitionUpdate{update}}); err != nil {
			return err
		}
	}
	for _, id := range response.Lost {
		// The topic was deleted, so its offsets mean nothing to a later stream.
		if partition, assigned := partitions[id]; assigned {
			r.log.Warn("a partition no longer exists", "topic", r.topic, "partition", partition)
			delete(partitions, id)
			delete(r.next, partition)
			delete(r.ends, partition)
		}
	}
	for _, failure := range response.Failures {
		r.unreadable(failure)
	}
	return nil
}

func (r *reader) emitDelivery(partition topicPartition, delivery *pb.PartitionDelivery) error {
	if delivery.Gap != nil {
		r.gap(partition, delivery.Gap)
	}
	records := readDelivery(partition, delivery, r.next[partition.index])
	for {
		var record ConsumedRecord
		if found, err := records.next(&record); !found {
			return err
		}
		if err := r.emit(record); err != nil {
			return err
		}
	}
}
