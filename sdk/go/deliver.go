package tidemill

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

const (
	// After this long without a request, InitPublisher tells the lane about added partitions.
	publisherIdleLimit = time.Minute
	// A last attempt with too little time would turn a record that is not written into one that is unknown.
	minAttemptTimeout = 5 * time.Second
)

// outcome is what one response says about one entry.
type outcome struct {
	position Position
	err      *pb.Error
}

// attempt sends a request once. It returns an outcome for each entry, and the next Publisher.
type attempt func(context.Context) ([]outcome, *pb.Publisher, error)

// deliver resolves every entry of the batch. It starts no attempt after the deadline.
func (l *lane) deliver(batch []*entry, deadline time.Time) {
	if len(batch) == 0 {
		return
	}
	abandoned := l.client.abandoned
	ctx, cancel := context.WithDeadline(abandoned, deadline)
	defer cancel()
	if err := l.initPublisher(ctx); err != nil {
		for _, e := range batch {
			l.fail(e, err)
		}
		return
	}
	send := l.request(batch)
	var failure *Error
	for b := (backoff{}); abandoned.Err() == nil; {
		failure = l.try(send, batch, min(max(time.Until(deadline), minAttemptTimeout), attemptTimeout))
		if failure == nil || !failure.Retryable || !l.client.pause(ctx, &b, "write to "+l.to.name, failure) {
			break
		}
	}
	rest := slices.DeleteFunc(slices.Clone(batch), (*entry).finished)
	inDoubt := slices.ContainsFunc(rest, func(e *entry) bool { return e.inDoubt })
	if len(rest) > 1 && !inDoubt && failure != nil && status.Code(failure.cause) == codes.InvalidArgument {
		l.deliver(rest[:len(rest)/2], deadline)
		l.deliver(rest[len(rest)/2:], deadline)
		return
	}
	for _, e := range rest {
		l.fail(e, e.failure)
	}
}

// fail resolves an entry with the cause, or with the time limit of closing if that has passed.
func (l *lane) fail(e *entry, cause error) {
	c := l.client
	if c.abandoned.Err() != nil {
		detail := "the record was not confirmed"
		if last := cmp.Or(e.failure, l.failure); last != nil {
			detail = "the last error was: " + last.Error()
		}
		cause = c.limitError(detail)
		c.mu.Lock()
		if e.inDoubt {
			c.cutShort.unknown++
		} else {
			c.cutShort.notWritten++
		}
		c.mu.Unlock()
	}
	c.fail(e, cause)
}

func (l *lane) initPublisher(ctx context.Context) error {
	if err := l.client.abandoned.Err(); err != nil || time.Now().Before(l.renewAt) {
		return err
	}
	request := &pb.InitPublisherRequest{Topic: l.to.name, Previous: l.publisher}
	if l.to.isQueue {
		request.Topic, request.Queue = "", l.to.name
	}
	response, err := retry(ctx, l.client, "write to "+l.to.name, l.client.messages.InitPublisher, request)
	if err == nil {
		l.publisher = response.Publisher
	}
	l.failure = err
	return err
}

// try makes one attempt, and resolves the entries that it wrote. It returns the failure of the whole call, or else
// the retryable failure of an entry that asks for the longest delay.
func (l *lane) try(send attempt, batch []*entry, timeout time.Duration) (failure *Error) {
	ctx, cancel := context.WithTimeout(l.client.abandoned, timeout)
	defer cancel()
	outcomes, next, err := send(ctx)
	l.renewAt = time.Time{}
	if next != nil {
		l.publisher, l.renewAt = next, time.Now().Add(publisherIdleLimit)
	}
	if err == nil && len(outcomes) != len(batch) {
		err = &Error{Code: "INTERNAL", Message: "the response does not have one result for each record"}
	}
	if err != nil {
		failure = l.client.convert(err)
	}
	if failure != nil && failure.transport && l.client.abandoned.Err() != nil {
		// The attempt was cancelled in flight. The entries keep the earlier failure, which says why they were late.
		for _, e := range batch {
			e.inDoubt = true
		}
		return failure
	}
	for i, e := range batch {
		switch {
		case e.finished():
		case err != nil:
			e.note(failure)
		case outcomes[i].err == nil:
			e.resolve(outcomes[i].position, nil)
		default:
			own := itemError(outcomes[i].err)
			e.note(own)
			if own.Retryable && (failure == nil || own.RetryAfter > failure.RetryAfter) {
				failure = own
			}
		}
	}
	l.failure = nil
	if failure != nil {
		l.failure = failure
	}
	return failure
}

func (e *entry) note(failure *Error) {
	e.failure, e.inDoubt = failure, e.inDoubt || failure.leavesDoubt()
}

// request fixes the records and the Publisher, so that every attempt sends the same request.
func (l *lane) request(batch []*entry) attempt {
	if l.to.isQueue {
		request := &pb.SendRequest{Queue: l.to.name, Publisher: l.publisher}
		for _, e := range batch {
			request.Messages = append(request.Messages, e.message)
		}
		return func(ctx context.Context) ([]outcome, *pb.Publisher, error) {
			response, err := l.client.queues.Send(ctx, request)
			outcomes := make([]outcome, len(response.GetResults()))
			for i, r := range response.GetResults() {
				outcomes[i] = outcome{Position{r.Partition, r.Offset, r.Id, r.Duplicate}, r.Error}
			}
			return outcomes, response.GetPublisher(), err
		}
	}
	request := l.to.publishRequest(recordsOf(batch))
	request.Publisher = l.publisher
	return func(ctx context.Context) ([]outcome, *pb.Publisher, error) {
		response, err := l.client.messages.Publish(ctx, request)
		outcomes := make([]outcome, len(response.GetResults()))
		for i, r := range response.GetResults() {
			outcomes[i] = outcome{Position{Partition: r.Partition, Offset: r.Offset}, r.Error}
		}
		return outcomes, response.GetPublisher(), err
	}
}

func recordsOf(entries []*entry) []*pb.Record {
	records := make([]*pb.Record, len(entries))
	for i, e := range entries {
		records[i] = e.record
	}
	return records
}
