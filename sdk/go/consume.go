package tidemill

import (
	"cmp"
	"context"
	"math"
	"regexp"
	"slices"
	"time"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

const (
	defaultBatchSize = 500
	maxBatchSize     = 100_000
	defaultBatchWait = 100 * time.Millisecond
	maxBatchWait     = time.Minute
	minGiveUpAfter   = time.Second
	maxGiveUpAfter   = 366 * 24 * time.Hour
)

// ConsumedRecord is a record of a topic. A nil key or value differs from an empty one.
// A handler may keep it and change its bytes. Records that were stored together share their memory, so copy one that is kept for long.
type ConsumedRecord struct {
	Topic      string
	Partition  uint32
	Offset     int64 // Identifies the record in its partition. A redriven record keeps the original's, and its Timestamp.
	Key, Value []byte
	Headers    Headers
	Timestamp  time.Time
	// Position is where the record was read. It equals Offset unless a redrive has appended the record again.
	// Use it to seek, and to store how far a partition is read.
	Position int64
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

// The results of [ConsumeConfig.OnFailure].
const (
	Retry Action = iota // Call the handler again after a backoff, unless the record becomes a dead letter.
	Skip                // Continue with the next record.
	Stop                // Return the handler's error. The group receives the record again.
)

// Start is where a reader begins, or a group in a partition for which it has committed no offset.
// The zero value is the earliest record.
type Start struct{ at *pb.StartAt }

// Latest starts at the end of each partition.
func Latest() Start { return Start{&pb.StartAt{At: &pb.StartAt_Latest{Latest: true}}} }

// Since starts at the first record with this time or a later one.
func Since(t time.Time) Start {
	return Start{&pb.StartAt{At: &pb.StartAt_TimestampMs{TimestampMs: t.UnixMilli()}}}
}

// ConsumeConfig says what to consume, and how. It needs a group, and either topics or a pattern.
// The callbacks log a warning by default. They overlap with each other and with the handler only if Concurrency is above 1.
// One that panics stops the consumer with an error.
type ConsumeConfig struct {
	Topics  []string
	Pattern string // A regular expression for whole topic names, including topics that are created later.
	Group   string
	Start   Start
	// WaitForCreation waits for a topic that does not exist, and logs that, instead of failing with UNKNOWN_TOPIC.
	WaitForCreation bool

	// OnFailure is called for each failure of the handler for one record. The default action is Retry. Attempts count from 1,
	// and start again when the partition is assigned again.
	OnFailure func(record ConsumedRecord, err error, attempt int) Action
	// OnGap is called for records that were deleted or lost before the group read them.
	OnGap func(Gap)
	// OnUnreadable is called about every 10 seconds for a partition that cannot be read. The consumer keeps trying.
	OnUnreadable func(topic string, partition uint32, err error)
	// OnAssigned chooses where a newly assigned partition starts, for offsets that are stored elsewhere. It gets the offset at
	// which the group would start, and returns that or the Position of the first record to handle. It runs like a call of the
	// handler, and its error stops the consumer.
	OnAssigned func(ctx context.Context, topic string, partition uint32, offset int64) (int64, error)

	// Concurrency is how many partitions are handled at once, each in order, up to 10,000. The default is 1.
	Concurrency int
	// BatchSize is the length of a full list for [Client.ConsumeBatches], up to 100,000. The default is 500.
	BatchSize int
	// BatchWait is how long a list waits to fill after its first record has arrived, up to 1 minute.
	// The default is 100 ms, and a negative value means no wait.
	BatchWait time.Duration
	// DeadLetterTopic is an existing topic that gets a record after [Reject], or once it has kept failing or ending the process
	// for GiveUpAfter. The record is committed only after that. Without it, a record is retried for ever.
	DeadLetterTopic string
	// GiveUpAfter is how long a record is retried, from 1 second to 366 days. The default is 1 hour. The record becomes a dead
	// letter at a failure that is at least its fifth, and this long after its first. Pauses do not count.
	GiveUpAfter time.Duration
	// MaxAttempts replaces GiveUpAfter with a number of failures. A short outage can then make dead letters of good records.
	MaxAttempts int
	// AtMostOnce commits each record or list before the handler is called, and retries nothing. It excludes DeadLetterTopic.
	AtMostOnce bool
	// Name identifies the member in the group's description. It is cut to 128 bytes. The default is Instance, or else HOST-PID.
	Name string
	// Instance is a stable name, such as a StatefulSet pod's, whose partitions wait for it while it restarts.
	// A consumer fails with FENCED_MEMBER when another one takes its instance over.
	Instance string
	// CancelOnLoss cancels the handler's context with [ErrPartitionLost] when the consumer learns that it has lost the partition,
	// and ignores the result of that call. It excludes AtMostOnce.
	CancelOnLoss bool
}

// Consume joins a group and calls the handler for each record, in the order of its partition. It commits records after the
// handler has returned nil for them, so delivery is at-least-once. A panic counts as a failure. While a record is retried, the
// other partitions continue. After a broken connection, the consumer resumes with its partitions and its progress.
//
// When ctx ends, Consume lets the running handlers finish, commits and returns nil. The handler's context has the values of ctx
// and is cancelled only at the time limit of [Client.Shutdown], or by [ConsumeConfig.CancelOnLoss]. Consume returns an error if
// a retry cannot cure it, if the last commit fails, or if the handler calls [runtime.Goexit].
func (c *Client) Consume(ctx context.Context, config ConsumeConfig, handler func(context.Context, ConsumedRecord) error) error {
	return c.consume(ctx, config, handlers{single: handler})
}

// ConsumeBatches is like [Client.Consume], but passes a list of consecutive records of one partition, which is never empty.
//
// If the handler fails for a list of several records, it gets each of them again in a list of its own, so it should store a list
// atomically or idempotently. Only such lists reach the error callback, count as attempts and become dead letters.
func (c *Client) ConsumeBatches(ctx context.Context, config ConsumeConfig, handler func(context.Context, []ConsumedRecord) error) error {
	if handler == nil {
		return invalid("invalid handler: it must not be nil")
	}
	return c.consume(ctx, config, handlers{list: handler})
}

func (c *Client) consume(ctx context.Context, config ConsumeConfig, h handlers) error {
	if err := config.validate(h.list != nil); err != nil {
		return err
	}
	return c.runHandlers(ctx, func(ctx context.Context) error { return c.newConsumer(ctx, config, h).run(ctx) })
}

func (config ConsumeConfig) validate(lists bool) error {
	switch {
	case config.Group == "":
		return invalid("invalid Group: it must not be empty")
	case (len(config.Topics) == 0) == (config.Pattern == ""):
		return invalid("set either Topics or Pattern")
	case !lists && (config.BatchSize != 0 || config.BatchWait != 0):
		return invalid("invalid BatchSize or BatchWait: only ConsumeBatches accepts them")
	case config.BatchWait > maxBatchWait:
		return invalid("invalid BatchWait %v: use up to %v, or a negative value for no wait", config.BatchWait, maxBatchWait)
	case config.DeadLetterTopic == "" && config.MaxAttempts != 0:
		return invalid("invalid MaxAttempts %d: it requires a DeadLetterTopic", config.MaxAttempts)
	case config.DeadLetterTopic == "" && config.GiveUpAfter != 0:
		return invalid("invalid GiveUpAfter %v: it requires a DeadLetterTopic", config.GiveUpAfter)
	case config.GiveUpAfter != 0 && config.MaxAttempts != 0:
		return invalid("set either GiveUpAfter or MaxAttempts, not both")
	case config.DeadLetterTopic != "" && config.AtMostOnce:
		return invalid("set either DeadLetterTopic or AtMostOnce, not both")
	case config.CancelOnLoss && config.AtMostOnce:
		return invalid("set either CancelOnLoss or AtMostOnce, not both")
	case config.DeadLetterTopic != "" && config.reads(config.DeadLetterTopic):
		return invalid("invalid DeadLetterTopic %q: use a topic that the consumer does not read", config.DeadLetterTopic)
	}
	return cmp.Or(
		checkCount("Concurrency", config.Concurrency, maxConcurrency),
		checkCount("BatchSize", config.BatchSize, maxBatchSize),
		checkCount("MaxAttempts", config.MaxAttempts, math.MaxInt32),
		checkGiveUpAfter(config.GiveUpAfter),
	)
}

func checkGiveUpAfter(value time.Duration) error {
	if value != 0 && (value < minGiveUpAfter || value > maxGiveUpAfter) {
		return invalid("invalid GiveUpAfter %v: use 1 second to 366 days, or 0 for the default", value)
	}
	return nil
}

func (config ConsumeConfig) reads(topic string) bool {
	if config.Pattern == "" {
		return slices.Contains(config.Topics, topic)
	}
	pattern, err := config.compilePattern()
	return err == nil && pattern.MatchString(topic) // checkDeadLetterTopic logs the error.
}

// compilePattern can fail for a valid pattern, because the broker knows some syntax that Go does not.
func (config ConsumeConfig) compilePattern() (*regexp.Regexp, error) {
	return regexp.Compile("^(?:" + config.Pattern + ")$")
}

func (config ConsumeConfig) withDefaults() ConsumeConfig {
	config.Concurrency = max(config.Concurrency, 1)
	config.BatchSize = cmp.Or(config.BatchSize, defaultBatchSize)
	config.BatchWait = max(cmp.Or(config.BatchWait, defaultBatchWait), 0)
	config.Name = displayName(cmp.Or(config.Name, config.Instance))
	return config
}
