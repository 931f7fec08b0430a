package tidemill

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// A rebalance waits while the member keeps committing.
const progressInterval = time.Second

// ConsumedRecord is a record of a topic. A nil key or value differs from an empty one.
type ConsumedRecord struct {
	Topic      string
	Partition  uint32
	Offset     int64
	Key, Value []byte
	Headers    Headers
	Timestamp  time.Time
}

// Gap is a range of offsets whose records no longer exist.
type Gap struct {
	Topic     string
	Partition uint32
	From, To  int64  // The first missing offset, and the one after the last.
	Reason    string // "TRIMMED", "COMPACTED" or "DATA_LOSS".
}

// Action tells a consumer what to do after its handler has failed.
type Action int

// The results of [ConsumeConfig.OnError].
const (
	Retry Action = iota // Call the handler again, after a backoff.
	Skip                // Continue with the next record.
	Stop                // Return the handler's error. The group receives the record again.
)

// Start is where a group begins in a partition for which it has committed no offset. The zero value is the earliest record.
type Start struct{ at *pb.StartAt }

// Latest starts at the end of each partition.
func Latest() Start { return Start{&pb.StartAt{At: &pb.StartAt_Latest{Latest: true}}} }

// Since starts at the first record with this time or a later one.
func Since(t time.Time) Start {
	return Start{&pb.StartAt{At: &pb.StartAt_TimestampMs{TimestampMs: t.UnixMilli()}}}
}

// ConsumeConfig says what to consume. It needs a group, and either topics or a pattern.
// The callbacks run on the handler's goroutine, and log a warning by default.
type ConsumeConfig struct {
	Topics  []string
	Pattern string // A regular expression for whole topic names, including topics that are created later.
	Group   string
	Start   Start
	// WaitForCreation waits for a topic that does not exist, and logs that, instead of failing with UNKNOWN_TOPIC.
	WaitForCreation bool

	// OnError is called for each failure of the handler. The default action is Retry.
	OnError func(record ConsumedRecord, err error) Action
	// OnGap is called for records that were deleted or lost before the group read them.
	OnGap func(Gap)
	// OnUnreadable is called about every 10 seconds for a partition that cannot be read. The consumer keeps trying.
	OnUnreadable func(topic string, partition uint32, err error)
}

// Consume joins a group and calls the handler for one record at a time, in the order of each partition. It commits records
// after the handler has returned nil for them, so delivery is at-least-once. A panic counts as a failure.
//
// When ctx ends, Consume lets the running handler finish, commits and returns nil. The handler's context has the values of ctx
// and is cancelled only at the time limit of [Client.Shutdown]. Consume returns an error if a retry cannot cure it, or if the
// last commit fails.
func (c *Client) Consume(ctx context.Context, config ConsumeConfig, handler func(context.Context, ConsumedRecord) error) error {
	if err := config.validate(); err != nil {
		return err
	}
	return c.runHandlers(ctx, func(ctx context.Context) error {
		streams := reopener{client: c, what: "consume as " + config.Group, waitForCreation: config.WaitForCreation}
		for {
			s := c.subscribe(ctx, config)
			err := s.each(func(response *pb.ConsumeResponse) error {
				err := s.consume(response, handler)
				if err == nil {
					streams.backoff = backoff{}
				}
				return err
			})
			if stop := (stopped{}); errors.As(err, &stop) {
				return stop.error
			}
			if (lostPartition(err) || streams.awaits(err)) && ctx.Err() != nil {
				return nil
			}
			if err == nil || !streams.canRetry(err) && !lostPartition(err) || ctx.Err() != nil {
				return err
			}
			if !streams.pause(ctx, err) {
				return nil
			}
		}
	})
}

func (config ConsumeConfig) validate() error {
	if config.Group == "" {
		return invalid("invalid Group: it must not be empty")
	}
	if (len(config.Topics) == 0) == (config.Pattern == "") {
		return invalid("set either Topics or Pattern")
	}
	return nil
}

// consume handles and commits one response. If it is interrupted, it commits its progress.
func (s *subscription) consume(response *pb.ConsumeResponse, handler func(context.Context, ConsumedRecord) error) error {
	committed, due := 0, time.Now().Add(progressInterval)
	commit := func(handled int) error {
		err := s.commit(response.Token, response.Records[handled:])
		committed, due = handled, time.Now().Add(progressInterval)
		return err
	}
	for i, record := range response.Records {
		err := s.handle(record, handler, func() error {
			if i > committed && time.Now().After(due) {
				return commit(i)
			}
			return nil
		})
		if err != nil && i > committed {
			if failure := commit(i); failure != nil && errors.Is(err, errStopping) {
				return failure
			} else if failure != nil {
				s.client.log.Warn("cannot commit the progress, so records may repeat", "group", s.config.Group, "error", failure)
			}
		}
		if err != nil {
			return err
		}
	}
	return commit(len(response.Records))
}

// commit commits a response, except for the unprocessed records at its end.
func (s *subscription) commit(token []byte, unprocessed []*pb.ConsumedRecord) (err error) {
	if len(token) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.detached, settleTimeout)
	defer cancel()
	c := s.client
	var response *pb.CommitResponse
	if len(unprocessed) == 0 {
		response, err = retry(ctx, c, "commit", c.messages.Commit, &pb.CommitRequest{Token: token})
	} else {
		request := &pb.CommitProgressRequest{Token: token, Pending: firstOffsets(unprocessed)}
		response, err = retry(ctx, c, "commit", c.messages.CommitProgress, request)
	}
	if refused := response.GetRefused(); len(refused) > 0 {
		return fmt.Errorf("%w: %w", errPartitionMoves, itemError(refused[0].Error))
	}
	return err
}

// firstOffsets returns the first offset of each partition among the records.
func firstOffsets(records []*pb.ConsumedRecord) (offsets []*pb.PartitionOffset) {
	seen := map[destination]bool{}
	for _, r := range records {
		if partition := topicDestination(r.Topic, &r.Partition); !seen[partition] {
			seen[partition] = true
			offsets = append(offsets, &pb.PartitionOffset{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset})
		}
	}
	return offsets
}
