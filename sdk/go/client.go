package tidemill

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// Long enough for a failover, or for a rolling update of the cluster.
const defaultDeliveryTimeout = 2 * time.Minute

// Client is a connection to a cluster. All its methods are safe for concurrent use.
type Client struct {
	conn            *grpc.ClientConn
	messages        pb.MessagesClient
	queues          pb.QueuesClient
	log             *slog.Logger
	traceparent     func(context.Context) string
	tracer          Tracer
	stallLimit      time.Duration
	deliveryTimeout time.Duration
	closeTimeout    time.Duration
	room            room
	rotation        rotation
	counters        counters
	pauses          pauses
	unobserved      unobserved

	closing      context.Context // Ends when Close is called.
	stopAll      context.CancelFunc
	abandoned    context.Context // Ends only if Close reaches its time limit.
	abandon      context.CancelCauseFunc
	shutdown     func() error
	disconnected chan struct{} // Closed when Close has finished.

	mu        sync.Mutex // Also guards the batches of the lanes.
	lanes     map[destination]*lane
	direct    map[*outcomes]int // The running writes outside the lanes, with their numbers of records.
	running   int               // Calls that run handlers, and those that create a topic or queue.
	callEnded sync.Cond
	closed    bool
	cutShort  abandonment
}

// Connect returns a client. The zero Config takes all settings from the environment.
// It fails only for invalid settings, because the connection is opened by the first request.
func Connect(config Config) (*Client, error) {
	if !config.IgnoreEnvironment {
		mounted, err := config.withSecret(secretDirectory)
		if err != nil {
			return nil, err
		}
		config = mounted.withEnvironment(podDirectory)
	}
	if config.DeliveryTimeout < 0 {
		return nil, invalid("invalid DeliveryTimeout %v: it must not be negative", config.DeliveryTimeout)
	}
	if config.CloseTimeout < 0 {
		return nil, invalid("invalid CloseTimeout %v: it must not be negative", config.CloseTimeout)
	}
	config.Logger = cmp.Or(config.Logger, slog.Default())
	c := &Client{
		log: config.Logger, traceparent: config.Traceparent, tracer: config.Tracer, stallLimit: stallLimit,
		deliveryTimeout: cmp.Or(config.DeliveryTimeout, defaultDeliveryTimeout),
		closeTimeout:    config.CloseTimeout,
		disconnected:    make(chan struct{}),
		lanes:           map[destination]*lane{},
		direct:          map[*outcomes]int{},
	}
	conn, err := dial(config, &c.rotation)
	if err != nil {
		return nil, err
	}
	c.conn, c.messages, c.queues = conn, pb.NewMessagesClient(conn), pb.NewQueuesClient(conn)
	c.callEnded.L = &c.mu
	c.closing, c.stopAll = context.WithCancel(context.Background())
	c.abandoned, c.abandon = context.WithCancelCause(context.Background())
	c.shutdown = sync.OnceValue(c.close)
	return c, nil
}

// Conn returns the authenticated connection, for the stubs in [tidemill.dev/sdk/go/tidemillv1].
// [FromGRPC] converts their errors.
func (c *Client) Conn() grpc.ClientConnInterface { return c.conn }

// TopicConfig describes a new topic.
type TopicConfig struct {
	Partitions uint32            // The default is 1.
	Settings   map[string]string // Such as "retention.ms".
	// KeepExisting accepts an existing topic whatever its partitions and settings are.
	KeepExisting bool
}

// CreateTopic creates a topic. It also succeeds, and changes nothing, if the topic exists with the named settings and at least
// as many partitions.
func (c *Client) CreateTopic(ctx context.Context, name string, config TopicConfig) error {
	request := &pb.CreateTopicRequest{
		Name: name, Partitions: max(config.Partitions, 1), Config: config.Settings,
		IfNotExists: true, IfExists: ifExistsRule(config.KeepExisting),
	}
	return c.create(ctx, pb.NewAdminClient(c.conn).CreateTopic, request)
}

// QueueConfig describes a new queue.
type QueueConfig struct {
	FIFO       bool              // Deliver messages with the same key in order.
	Partitions uint32            // The default is 1.
	Settings   map[string]string // Such as "queue.lease.ms".
	// KeepExisting accepts an existing queue whatever its partitions and settings are. FIFO must still match.
	KeepExisting bool
	// GiveUpAfter is how long a failing message is retried before it becomes a dead letter, from 1 second to 366 days.
	// The default is 1 hour. It replaces "queue.give.up.after.ms" in Settings.
	GiveUpAfter time.Duration
}

// CreateQueue creates a queue. It treats an existing one as [Client.CreateTopic] does, but does not compare its partitions.
func (c *Client) CreateQueue(ctx context.Context, name string, config QueueConfig) error {
	if err := checkGiveUpAfter(config.GiveUpAfter); err != nil {
		return err
	}
	settings := map[string]string{}
	maps.Copy(settings, config.Settings)
	if config.GiveUpAfter != 0 {
		settings["queue.give.up.after.ms"] = strconv.FormatUint(milliseconds(config.GiveUpAfter), 10)
	}
	if config.Partitions == 1 {
		config.Partitions = 0 // A queue on existing topics accepts only 0, which means 1 for the others.
	}
	request := &pb.CreateQueueRequest{
		Name: name, Fifo: config.FIFO, Partitions: config.Partitions, Settings: settings,
		IfNotExists: true, IfExists: ifExistsRule(config.KeepExisting),
	}
	return c.create(ctx, c.queues.CreateQueue, request)
}

func ifExistsRule(keepExisting bool) pb.IfExists {
	if keepExisting {
		return pb.IfExists_IF_EXISTS_KEEP
	}
	return pb.IfExists_IF_EXISTS_MATCH_NAMED
}

func (c *Client) create[Request, Response any](ctx context.Context, method rpc[Request, Response], request Request) error {
	return c.run(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, c.deliveryTimeout)
		defer cancel()
		_, err := c.retry(ctx, "create", method, request)
		return err
	})
}
