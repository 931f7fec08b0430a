package tidemill

import (
	"context"
	"reflect"
	"time"
	"unicode/utf8"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

const maxIdempotencyKeyBytes = 128

// PublishAtomic writes all records or none, across the topic's partitions, and returns their positions. They must all have the
// same Partition or none, and no IdempotencyKey. They are not ordered with the records of other calls.
//
// An error matches [ErrNotWritten] or [ErrOutcomeUnknown]. After the latter, either all records are stored or none. The client
// never repeats such an attempt, because that could store them twice.
func (c *Client) PublishAtomic(ctx context.Context, topic string, records []Record) (positions []Position, err error) {
	items := make([]item, len(records))
	for i, record := range records {
		if end := c.startSpan(ctx, topic, &record.Headers, &record.Traceparent); end != nil {
			defer func() { end(err) }()
		}
		if items[i], err = record.item(); err != nil {
			return nil, failedWrite(err, false)
		}
	}
	if err := checkAtomic(records); err != nil {
		return nil, failedWrite(err, false)
	}
	result := c.submitDirect(ctx, topicDestination(topic, records[0].Partition), items, "", false)
	for i := range records {
		position, err := (&Result{result.shared, i}).Wait(ctx)
		if err != nil {
			return nil, err
		}
		positions = append(positions, position)
	}
	return positions, nil
}

func checkAtomic(records []Record) error {
	if len(records) == 0 || len(records) > maxListRecords {
		return invalid("invalid number of records %d: use 1 to %d", len(records), maxListRecords)
	}
	for _, record := range records {
		if record.IdempotencyKey != "" {
			return invalid("invalid IdempotencyKey: PublishAtomic does not accept it")
		}
		if !reflect.DeepEqual(record.Partition, records[0].Partition) {
			return invalid("invalid Partition: set the same one for all records of PublishAtomic, or none")
		}
	}
	return nil
}

// directWrite is one Publish request outside the lanes. It is atomic unless it has an idempotency key.
type directWrite struct {
	recordState
	request  *pb.PublishRequest
	outcomes *outcomes
	async    bool
}

// submitDirect waits for room and starts a directWrite. It returns the Result of the first record.
func (c *Client) submitDirect(ctx context.Context, to destination, items []item, key string, async bool) *Result {
	if len(key) > maxIdempotencyKeyBytes || !utf8.ValidString(key) {
		return c.refuse(invalid("invalid IdempotencyKey: use up to %d bytes of UTF-8", maxIdempotencyKeyBytes), async)
	}
	var encoded []byte
	for i := range items {
		if encoded = items[i].appendTo(encoded); len(encoded) > maxRecordBytes {
			return c.refuse(tooLarge("the records are larger than the limit of 16 MiB for a request"), async)
		}
	}
	request, err := to.publishRequest(encoded)
	if err != nil {
		return c.refuse(err, async)
	}
	request.IdempotencyKey, request.Atomic = key, key == ""
	w := &directWrite{request: request, outcomes: &outcomes{}, async: async}
	size := int64(len(encoded) + len(items)*recordOverheadBytes)
	if err := c.admit(ctx, to, size, func() { c.direct[w.outcomes] = len(items) }); err != nil {
		return c.refuse(err, async)
	}
	go func() {
		c.writeDirect(w)
		c.room.release(to, size)
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.direct, w.outcomes)
	}()
	return &Result{shared: w.outcomes}
}

// writeDirect gives every record its outcome.
func (c *Client) writeDirect(w *directWrite) {
	deadline := time.Now().Add(c.deliveryTimeout)
	ctx, cancel := context.WithDeadline(c.abandoned, deadline)
	defer cancel()
	for b := (backoff{}); ; {
		results, failure := c.callPublish(w.request, deadline)
		if failure == nil {
			c.counters.published.Add(uint64(len(results)))
			for i, result := range results {
				w.outcomes.set(i, Position{Partition: result.Partition, Offset: result.Offset})
			}
			return
		}
		if failure.transport && c.abandoned.Err() != nil {
			w.inDoubt = true // The earlier failure says why the records were late.
		} else {
			w.note(failure)
		}
		if !failure.Retryable || w.request.Atomic && w.inDoubt || !c.pause(ctx, &b, "write to "+w.request.Topic, failure) {
			break
		}
	}
	// Whoever waits for the first record then sees all of them counted.
	for i := len(w.request.Records) - 1; i >= 0; i-- {
		c.fail(w.outcomes, i, c.countFailure(w.failure, w.failure, w.inDoubt), w.async)
	}
}

func (c *Client) callPublish(request *pb.PublishRequest, deadline time.Time) ([]*pb.PublishResult, *Error) {
	ctx, cancel := c.attemptContext(deadline)
	defer cancel()
	response, err := c.messages.Publish(ctx, request)
	if err != nil {
		return nil, c.convert(err)
	}
	if len(response.Results) != len(request.Records) {
		return nil, incompleteResponse()
	}
	for _, result := range response.Results {
		if result.Error != nil {
			return nil, itemError(result.Error)
		}
	}
	return response.Results, nil
}
