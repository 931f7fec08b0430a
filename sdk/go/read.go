package tidemill

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"time"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// How long a read with an end waits for its next delivery. It outlasts a transaction with the default timeout.
const stallLimit = 90 * time.Second

// ReadConfig says which records of a topic to read. The zero value reads all partitions from their earliest records, for ever.
type ReadConfig struct {
	Start     Start
	Partition *uint32 // The default is all partitions.
	Offset    *int64  // The first offset to read. It requires Partition, and takes precedence over Start.
	// UntilEnd stops where the partitions ended when reading began. It waits for the transactions that are open before that end.
	// The read is complete or it fails, with DEADLINE_EXCEEDED after 90 seconds without progress.
	UntilEnd bool
	// UntilTime is like UntilEnd, but also stops each partition before its first record from this time on.
	UntilTime time.Time
	// OnCaughtUp is called once, after the loop has had the records that UntilEnd would read, and with the same time limit.
	// Reading then continues. It excludes UntilEnd and UntilTime.
	OnCaughtUp func()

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
	next, ends offsets     // For the next stream.
	stall      *time.Timer // Runs while the reader waits for an end or to catch up. Nil if it does neither.
	lastCause  error       // Since the last delivery.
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
	r.config.UntilEnd = r.config.UntilEnd || !r.config.UntilTime.IsZero()
	switch offset := r.config.Offset; {
	case r.topic == "":
		return invalid("invalid topic: it must not be empty")
	case r.config.UntilEnd && r.config.OnCaughtUp != nil:
		return invalid("invalid OnCaughtUp: it cannot be combined with UntilEnd or UntilTime")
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
	if r.config.UntilEnd || r.config.OnCaughtUp != nil {
		r.stall = time.AfterFunc(r.client.stallLimit, cancel)
		defer r.stall.Stop()
	}
	for r.interruption() == nil && ctx.Err() == nil {
		err := r.readStream(ctx)
		if err == nil || errors.Is(err, errLoopLeft) {
			return err
		}
		if r.interruption() != nil || ctx.Err() != nil {
			break
		}
		failure := r.client.convert(err)
		if !failure.Retryable {
			return failure
		}
		r.lastCause = failure
		r.streams.pause(ctx, failure)
	}
	if err := r.interruption(); err != nil {
		return err
	}
	message := fmt.Sprintf("cannot read %s to its end: there was no progress for %v", r.topic, r.client.stallLimit)
	if r.lastCause != nil {
		message += "; the last error was: " + r.lastCause.Error()
	}
	return &Error{Code: "DEADLINE_EXCEEDED", Message: message, Retryable: true, cause: r.lastCause}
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
	start.ReportCaughtUp = r.config.OnCaughtUp != nil
	if !r.config.UntilTime.IsZero() {
		start.UntilMs = new(r.config.UntilTime.UnixMilli())
	}
	if r.config.Partition != nil {
		start.Partitions = []uint32{*r.config.Partition}
	}
	partitions := map[uint64]uint32{} // By assignment.
	stream, response, err := r.client.openConsumeStream(ctx, start)
	if err == nil && (start.ReportCaughtUp || start.UntilMs != nil) && !response.SupportsModes {
		return unsupported("read until a time, or report that a read has caught up")
	}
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
		r.lastCause = nil
		r.next[partition], r.streams.backoff = delivery.NextOffset, backoff{}
		update := &pb.PartitionUpdate{Assignment: delivery.Assignment, Processed: &delivery.NextOffset}
		if err := sendOn(stream, &pb.ConsumeStreamRequest{Updates: []*pb.PartitionUpdate{update}}); err != nil {
			return err
		}
	}
	for _, id := range response.Lost {
		// The topic was deleted, so its offsets mean nothing to a later stream.
		if partition, assigned := partitions[id]; assigned {
			if r.config.UntilEnd && r.next[partition] < r.ends[partition] {
				return &Error{Code: "UNKNOWN_TOPIC", Message: "topic " + r.topic + " was deleted before it was read to its end"}
			}
			r.log.Warn("a partition no longer exists", "topic", r.topic, "partition", partition)
			delete(partitions, id)
			delete(r.next, partition)
			delete(r.ends, partition)
		}
	}
	for _, failure := range response.Failures {
		r.lastCause = itemError(failure.Error)
		r.unreadable(failure)
	}
	if caughtUp := r.config.OnCaughtUp; response.CaughtUp && caughtUp != nil {
		r.stall.Stop()
		r.stall, r.config.OnCaughtUp = nil, nil
		caughtUp()
	}
	return nil
}

func (r *reader) emitDelivery(partition topicPartition, delivery *pb.PartitionDelivery) error {
	if r.stall != nil && r.stall.Stop() { // The caller's own time does not count.
		defer r.stall.Reset(r.client.stallLimit)
	}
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
