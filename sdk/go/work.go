package tidemill

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

const (
	maxConcurrency = 10_000
	maxPrefetch    = 10_000
	maxLease       = 12 * time.Hour
	// How long a stopping worker waits for messages that are on their way, so that it can return them.
	drainTimeout = 500 * time.Millisecond
)

// WorkConfig says which queue to work on, and how.
type WorkConfig struct {
	Queue       string
	Concurrency int           // How many handlers run at once, up to 10,000. The default is 1.
	Lease       time.Duration // How long a message stays leased after its worker dies, up to 12 hours. The default is the queue's.
	// WaitForCreation waits for a queue that does not exist, and logs that, instead of failing with UNKNOWN_QUEUE.
	WaitForCreation bool
	// Prefetch is how many more messages the worker holds, up to 10,000, so that a free handler need not wait for the broker.
	// They are leased like the others. The default is 0.
	Prefetch int
	// Name identifies the worker in the queue's description. It is cut to 128 bytes. The default is HOST-PID.
	Name string
}

// Delivery is a message that a worker has leased.
type Delivery struct {
	ID         string // The same for every delivery of the message.
	Key, Body  []byte
	Headers    Headers
	Deliveries uint32 // How often the queue has delivered it, including this time.
	Priority   uint32
	SentAt     time.Time
	DeadLetter *pb.DeadLetter // Set if another queue gave it up.
}

// Work calls the handler for the messages of a queue, and extends their leases while it runs. Messages of a FIFO queue that
// share a key run one after the other. If the handler returns nil, the message is acknowledged. After an error or a panic it is
// delivered again after the queue's backoff, or after 100 ms to 30 seconds if the queue has none; see [RetryAfter] and [Reject]
// for other choices.
//
// The handler's context has the values of ctx, and is cancelled only with [ErrLeaseLost] or at the time limit of
// [Client.Shutdown]. When ctx ends, Work returns the unstarted messages, waits for the running handlers and returns nil.
// It returns an error if a retry cannot cure it, or if the handler calls [runtime.Goexit].
func (c *Client) Work(ctx context.Context, config WorkConfig, handler func(context.Context, Delivery) error) error {
	if err := cmp.Or(checkCount("Concurrency", config.Concurrency, maxConcurrency), checkCount("Prefetch", config.Prefetch, maxPrefetch)); err != nil {
		return err
	}
	if config.Lease < 0 || config.Lease > maxLease {
		return invalid("invalid Lease %v: use up to %v", config.Lease, maxLease)
	}
	config.Name, config.Concurrency = displayName(config.Name), max(config.Concurrency, 1)
	w := &worker{
		client: c, config: config, handler: handler, handlers: slots{free: config.Concurrency},
		free: make(chan struct{}, config.Concurrency+config.Prefetch), lastOfKey: map[string]*task{},
	}
	w.acknowledgements = acknowledgements{queue: config.Queue, detached: c.detach(ctx), request: w.acknowledge}
	w.addFree(cap(w.free))
	return c.runHandlers(ctx, w.run)
}

type worker struct {
	client   *Client
	config   WorkConfig
	handler  func(context.Context, Delivery) error
	fifo     bool
	free     chan struct{} // One for each further message that the worker may hold, and has granted no credit for.
	tasks    sync.WaitGroup
	stopping context.Context
	stop     context.CancelFunc

	handlers         slots
	acknowledgements acknowledgements

	mu        sync.Mutex
	lastOfKey map[string]*task
	stopErr   error // Why a task has stopped the worker.
	exhausted bool  // A stream is open, and has used all its credit.
	taken     int   // How many of the next tasks that finish pass their place to a message from an acknowledgement.
}

func (w *worker) run(ctx context.Context) error {
	ctx, w.stop = context.WithCancel(ctx)
	w.stopping = ctx
	err := w.connect(ctx)
	w.stop()
	w.tasks.Wait()
	if w.stopErr != nil {
		return stopped{errors.Join(w.stopErr, err)}
	}
	return err
}

// fail stops the worker because a handler has not returned.
func (w *worker) fail(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopErr = err
	w.stop()
}

// connect opens one stream after another, until ctx ends or a retry cannot help.
func (w *worker) connect(ctx context.Context) error {
	streams := reopener{client: w.client, what: "work on " + w.config.Queue, waitForCreation: w.config.WaitForCreation}
	for described := false; ; {
		var err error
		if !described {
			err = w.describe(ctx, streams.what)
		}
		if err == nil && ctx.Err() == nil {
			err = w.receive(ctx, &streams.backoff)
		}
		if ctx.Err() != nil {
			return nil
		} else if !streams.canRetry(err) {
			return err
		}
		// A queue that is created again can be of the other kind.
		described = !streams.awaits(err)
		if !streams.pause(ctx, err) {
			return nil
		}
	}
}

// describe finds out whether the queue is FIFO.
func (w *worker) describe(ctx context.Context, what string) error {
	queue, err := w.client.retry(ctx, what, w.client.queues.DescribeQueue, &pb.DescribeQueueRequest{Name: w.config.Queue})
	if err != nil && !hasCode(err, "PERMISSION_DENIED") {
		return err
	}
	// Keeping the order is correct for any queue, so it is the choice of a user who may not describe this one.
	w.fifo = err != nil || queue.Fifo
	return nil
}

// receive runs one stream until it ends.
func (w *worker) receive(ctx context.Context, b *backoff) error {
	streamCtx, cancel := context.WithCancel(w.client.detach(ctx))
	defer cancel()
	unlink := context.AfterFunc(ctx, cancel)
	stream, err := w.client.queues.ReceiveStream(streamCtx)
	unlink()
	if err != nil {
		return w.client.convert(err)
	}
	responses, ended := make(chan *pb.ReceiveResponse), make(chan error, 1)
	go func() {
		for {
			response, err := stream.Recv()
			if err != nil {
				ended <- err
				return
			}
			responses <- response
		}
	}()
	credit := 0
	defer func() {
		w.setExhausted(false)
		w.addFree(credit)
	}()
	grant := func(request *pb.ReceiveStreamRequest) {
		for range len(w.free) {
			<-w.free
			request.Credit++
		}
		credit += int(request.Credit)
		w.setExhausted(credit <= 0)
		// A failed Send ends the stream, and Recv returns the reason.
		_ = stream.Send(request)
	}
	first := &pb.ReceiveStreamRequest{Queue: w.config.Queue, AllowRenewal: true, WorkerName: w.config.Name, LeaseMs: w.leaseMs()}
	grant(first)
	for free, stopping := w.free, ctx.Done(); ; {
		select {
		case <-free:
			if ctx.Err() == nil {
				grant(&pb.ReceiveStreamRequest{Credit: 1})
			}
		case response := <-responses:
			*b, credit = backoff{}, credit-len(response.Messages)
			w.setExhausted(credit <= 0)
			w.start(ctx, response)
		case <-stopping:
			free, stopping = nil, nil
			time.AfterFunc(drainTimeout, cancel)
		case err := <-ended:
			return w.client.convert(err)
		}
		if stopping == nil && credit <= 0 {
			cancel()
		}
	}
}

// leaseMs returns nil for the queue's lease duration.
func (w *worker) leaseMs() *uint32 {
	if w.config.Lease == 0 {
		return nil
	}
	return new(uint32(milliseconds(w.config.Lease)))
}

func (w *worker) setExhausted(exhausted bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.exhausted = exhausted
}

// acknowledge sends a request. Unless the stream already waits for messages, the request also asks for the next ones, whose leases
// then share its write.
func (w *worker) acknowledge(ctx context.Context, request *pb.AcknowledgeRequest) (*pb.SettleResponse, error) {
	w.mu.Lock()
	if w.exhausted && w.stopping.Err() == nil {
		request.ReceiveNext = &pb.ReceiveNext{LeaseMs: w.leaseMs()}
		w.tasks.Add(1)
		defer w.tasks.Done()
	}
	w.mu.Unlock()
	response, err := w.client.queues.Acknowledge(ctx, request)
	if next := response.GetNext(); next != nil {
		w.mu.Lock()
		w.taken += len(next.Messages)
		w.mu.Unlock()
		w.start(w.stopping, next)
	}
	return response, err
}

func (w *worker) addFree(count int) {
	for range count {
		select {
		case w.free <- struct{}{}:
		default:
		}
	}
}

// start runs a task for each message. In a FIFO queue, a task follows the last one of its key.
func (w *worker) start(ctx context.Context, response *pb.ReceiveResponse) {
	if response.ReadError != "" {
		w.client.log.Warn("cannot read a partition of the queue", "queue", w.config.Queue, "error", response.ReadError)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, message := range response.Messages {
		t, key := &task{worker: w, message: message, done: make(chan struct{})}, string(message.Key)
		previous := w.lastOfKey[key]
		if w.fifo && message.Key != nil {
			w.lastOfKey[key] = t
		} else {
			previous = nil
		}
		if previous == nil {
			t.slot = w.handlers.join()
		}
		w.tasks.Go(func() {
			defer w.finish(t, key)
			t.run(ctx, previous, response.LeaseMs)
		})
	}
}

func (w *worker) finish(t *task, key string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.lastOfKey[key] == t {
		delete(w.lastOfKey, key)
	}
	close(t.done)
	if w.taken > 0 {
		w.taken--
	} else {
		w.addFree(1)
	}
}
