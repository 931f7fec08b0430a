package tidemill

import (
	"context"
	"errors"
	"io"
	"iter"
	"slices"
	"time"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// ReadConfig says which records of a topic to read. The zero value reads all partitions from their earliest records, for ever.
type ReadConfig struct {
	Start     Start
	Partition *uint32 // The default is all partitions.
	Offset    *int64  // The first offset to read. It requires Partition, and takes precedence over Start.
	// UntilEnd stops where the partitions ended when reading began. It needs brokers of version 0.5.0.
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
		if errors.Is(err, errOlderBroker) {
			err = r.readFromOlderBroker(ctx)
		}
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

// readFromOlderBroker runs one stream of Consume, which delivers all partitions and has no end.
func (r *reader) readFromOlderBroker(ctx context.Context) error {
	if r.config.UntilEnd {
		return &Error{Code: "UNSUPPORTED", Message: "UntilEnd needs brokers of version 0.5.0 or later"}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := r.checkPartition(ctx); err != nil {
		return err
	}
	stream, err := r.client.messages.Consume(ctx, r.request())
	if err != nil {
		return err
	}
	if r.config.Start.at.GetLatest() {
		// Consume does not report where it starts, and a later stream must not skip what arrives until then.
		r.config.Start = Since(time.Now())
	}
	unwanted := func(partition uint32) bool { return r.config.Partition != nil && partition != *r.config.Partition }
	for {
		response, err := stream.Recv()
		if err != nil {
			return err
		}
		r.streams.backoff = backoff{}
		if len(response.RecreatedTopics) > 0 {
			clear(r.next)
		}
		for _, g := range response.Gaps {
			r.next[g.Partition] = g.Gap.GetTo()
		}
		response.Gaps = slices.DeleteFunc(response.Gaps, func(g *pb.ConsumedGap) bool { return unwanted(g.Partition) })
		response.Failures = slices.DeleteFunc(response.Failures, func(f *pb.ConsumeFailure) bool { return unwanted(f.Partition) })
		r.notifier.response(response)
		for _, record := range consumedRecords(response) {
			if r.next[record.Partition] = max(r.next[record.Partition], record.Offset+1); unwanted(record.Partition) {
				continue
			}
			if err := r.emit(record); err != nil {
				return err
			}
		}
	}
}

// checkPartition refuses a partition that does not exist, for which Consume would deliver nothing for ever.
func (r *reader) checkPartition(ctx context.Context) error {
	if r.config.Partition == nil {
		return nil
	}
	response, err := pb.NewMetadataClient(r.client.conn).Describe(ctx, &pb.DescribeRequest{Topics: []string{r.topic}})
	// Consume decides about a user who may not describe the topic, and about a topic that is missing.
	if err != nil && convert(err).Code != "PERMISSION_DENIED" {
		return err
	}
	for _, topic := range response.GetTopics() {
		if count := len(topic.Partitions); !topic.Deleted && int64(*r.config.Partition) >= int64(count) {
			return invalid("invalid Partition %d: topic %q has partitions 0 to %d", *r.config.Partition, r.topic, count-1)
		}
	}
	return nil
}
