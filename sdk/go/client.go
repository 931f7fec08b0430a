package tidemill

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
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
	deliveryTimeout time.Duration
	room            *semaphore.Weighted // Bytes that the lanes can still accept.

	closing      context.Context // Ends when Close is called.
	stopAll      context.CancelFunc
	running      sync.WaitGroup // Calls of Consume, Work and Transform.
	shutdown     func() error
	disconnected chan struct{} // Closed when Close has finished.

	mu         sync.Mutex // Also guards the queues of the lanes.
	lanes      map[destination]*lane
	unreported error // The first failure of an asynchronous call since the last Flush.
	closed     bool
}

// Connect returns a client. The zero Config takes all settings from the environment.
// It fails only for invalid settings, because the connection is opened by the first request.
func Connect(config Config) (*Client, error) {
	if !config.IgnoreEnvironment {
		config = config.withEnvironment(podDirectory)
	}
	if config.DeliveryTimeout < 0 {
		return nil, invalid("invalid DeliveryTimeout %v: it must not be negative", config.DeliveryTimeout)
	}
	config.Logger = cmp.Or(config.Logger, slog.Default())
	conn, err := dial(config)
	if err != nil {
		return nil, err
	}
	c := &Client{
		conn: conn, messages: pb.NewMessagesClient(conn), queues: pb.NewQueuesClient(conn),
		log: config.Logger, traceparent: config.Traceparent,
		deliveryTimeout: cmp.Or(config.DeliveryTimeout, defaultDeliveryTimeout),
		room:            semaphore.NewWeighted(maxBufferedBytes),
		disconnected:    make(chan struct{}),
		lanes:           map[destination]*lane{},
	}
	c.closing, c.stopAll = context.WithCancel(context.Background())
	c.shutdown = sync.OnceValue(c.close)
	return c, nil
}

// Conn returns the authenticated connection, for the stubs in [tidemill.dev/sdk/go/tidemillv1].
// [FromGRPC] converts their errors.
func (c *Client) Conn() grpc.ClientConnInterface { return c.conn }

// Close stops the running calls of Consume, Work and Transform, waits for them and for all records, and closes the connection.
// It returns the error of [Client.Flush]. A handler must not call it, because it waits for the handlers.
func (c *Client) Close() error { return c.shutdown() }

func (c *Client) close() error {
	defer close(c.disconnected)
	c.mu.Lock()
	c.stopAll()
	c.mu.Unlock()
	// Handlers may still publish until they have finished.
	c.running.Wait()
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	return errors.Join(c.Flush(context.Background()), c.conn.Close())
}

// run calls loop with a context that also ends when the client closes, and makes Close wait for it.
func (c *Client) run(ctx context.Context, loop func(context.Context) error) error {
	c.mu.Lock()
	if c.closing.Err() != nil {
		c.mu.Unlock()
		return ErrClosed
	}
	c.running.Add(1)
	c.mu.Unlock()
	defer c.running.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.closing, cancel)()
	return loop(ctx)
}

// TopicConfig describes a new topic.
type TopicConfig struct {
	Partitions uint32            // The default is 1.
	Settings   map[string]string // Such as "retention.ms".
}

// CreateTopic creates a topic. It succeeds if the topic exists with the same configuration.
func (c *Client) CreateTopic(ctx context.Context, name string, config TopicConfig) error {
	request := &pb.CreateTopicRequest{Name: name, Partitions: max(config.Partitions, 1), Config: config.Settings, IfNotExists: true}
	return create(ctx, c, pb.NewAdminClient(c.conn).CreateTopic, request)
}

// QueueConfig describes a new queue.
type QueueConfig struct {
	FIFO       bool              // Deliver messages with the same key in order.
	Partitions uint32            // The default is 1.
	Settings   map[string]string // Such as "queue.lease.ms".
}

// CreateQueue creates a queue. It succeeds if the queue exists with the same configuration.
func (c *Client) CreateQueue(ctx context.Context, name string, config QueueConfig) error {
	request := &pb.CreateQueueRequest{
		Name: name, Fifo: config.FIFO, Partitions: config.Partitions, Settings: config.Settings, IfNotExists: true,
	}
	return create(ctx, c, c.queues.CreateQueue, request)
}

func create[Request, Response any](ctx context.Context, c *Client, method rpc[Request, Response], request Request) error {
	return c.run(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, c.deliveryTimeout)
		defer cancel()
		_, err := retry(ctx, c, "create", method, request)
		return err
	})
}
