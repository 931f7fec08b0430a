package tidemill

import (
	"context"
	"time"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// A last attempt with too little time would turn a record that is not written into one that is unknown.
const minAttemptTimeout = 5 * time.Second

// attempt is one call of PublishBatch or Send.
type attempt struct {
	afterPrevious bool
	ended         chan struct{} // The remaining fields are valid once it is closed.

	confirmed *pb.PublishBatchResponse // Set instead of replies if PublishBatch has written every record.
	replies   []reply
	next      *pb.Publisher
	err       error
}

// reply is what one response says about one record.
type reply struct {
	position Position
	err      *pb.Error
}

// start makes an attempt in the background. Every attempt at a request sends the same records and Publisher.
func (l *lane) start(r *request, afterPrevious bool) {
	a := &attempt{afterPrevious: afterPrevious, ended: make(chan struct{})}
	r.attempt = a
	ctx, cancel := l.client.attemptContext(r.deadline)
	go func() {
		defer close(a.ended)
		defer cancel()
		if l.to.isQueue {
			a.err = l.callSend(ctx, r, a)
		} else {
			a.err = l.callPublishBatch(ctx, r, a)
		}
		if a.err == nil && a.confirmed == nil && len(a.replies) != r.count() {
			a.err = incompleteResponse()
		}
	}()
}

func (c *Client) attemptContext(deadline time.Time) (context.Context, context.CancelFunc) {
	return context.WithTimeout(c.abandoned, min(max(time.Until(deadline), minAttemptTimeout), attemptTimeout))
}

func incompleteResponse() *Error {
	return &Error{Code: "INTERNAL", Message: "the response does not have one result for each record"}
}

func (l *lane) callPublishBatch(ctx context.Context, r *request, a *attempt) error {
	response, err := l.client.messages.PublishBatch(ctx, &pb.PublishBatchRequest{
		Topic: l.to.name, Partition: l.to.namedPartition(), Records: r.encoded, Publisher: r.publisher, AfterPrevious: a.afterPrevious,
	})
	if err != nil {
		return err
	}
	if a.next = response.Publisher; confirmsAll(response, r.count()) {
		a.confirmed = response
	} else {
		a.replies = expandRuns(response, r.count())
	}
	return nil
}

func (l *lane) callSend(ctx context.Context, r *request, a *attempt) error {
	request := &pb.SendRequest{Queue: l.to.name, Publisher: r.publisher}
	// The messages are already encoded as fields of this request, and unknown fields are sent unchanged.
	request.ProtoReflect().SetUnknown(r.encoded)
	response, err := l.client.queues.Send(ctx, request)
	a.next, a.replies = response.GetPublisher(), make([]reply, len(response.GetResults()))
	for i, result := range response.GetResults() {
		a.replies[i] = reply{Position{result.Partition, result.Offset, result.Id, result.Duplicate}, result.Error}
	}
	return err
}

// confirmsAll reports whether the response has count records and no error, without looking at each record.
func confirmsAll(response *pb.PublishBatchResponse, count int) bool {
	var written uint64
	for _, run := range response.Runs {
		if run.Error != nil {
			return false
		}
		written += uint64(run.Count)
	}
	return written == uint64(count) && (len(response.Partitions) == 0 || len(response.Partitions) == count)
}

// expandRuns returns a reply for each of count records, or nil if the response does not cover them.
func expandRuns(response *pb.PublishBatchResponse, count int) []reply {
	if len(response.Runs) == 0 || len(response.Partitions) != 0 && len(response.Partitions) != count {
		return nil
	}
	type remainder struct {
		runs []*pb.PublishedRun
		used uint32 // Of the first run.
	}
	remainders := map[uint32]*remainder{}
	for _, run := range response.Runs {
		if remainders[run.Partition] == nil {
			remainders[run.Partition] = &remainder{}
		}
		if rest := remainders[run.Partition]; run.Count > 0 {
			rest.runs = append(rest.runs, run)
		}
	}
	replies := make([]reply, count)
	for i := range replies {
		partition := response.Runs[0].Partition
		if len(response.Partitions) > 0 {
			partition = response.Partitions[i]
		}
		rest := remainders[partition]
		if rest == nil || len(rest.runs) == 0 {
			return nil
		}
		run := rest.runs[0]
		replies[i] = reply{Position{Partition: partition, Offset: -1}, run.Error}
		if run.BaseOffset >= 0 {
			replies[i].position.Offset = run.BaseOffset + int64(rest.used)
		}
		if rest.used++; rest.used == run.Count {
			rest.runs, rest.used = rest.runs[1:], 0
		}
	}
	return replies
}
