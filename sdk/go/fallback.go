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

// consumeFromOlderBroker runs one stream of Consume, for a broker that lacks ConsumeStream.
func (c *consumer) consumeFromOlderBroker(ctx context.Context) error {
	if c.config.Concurrency > 1 {
		c.warnOfConcurrency.Do(func() {
			c.log.Warn("Concurrency is ignored, because it needs brokers of version 0.5.0 or later", "group", c.config.Group)
		})
	}
	s := c.subscribe(ctx)
	defer c.client.pauses.watch(func(groupTopic, []uint32) { s.changed.raise() })()
	return s.each(func(response *pb.ConsumeResponse) error {
		r := responseProgress{subscription: s, token: response.Token, records: consumedRecords(response), due: time.Now().Add(progressInterval)}
		err := r.consume()
		if err == nil {
			c.streams.backoff = backoff{}
		}
		return err
	})
}

// responseProgress takes one response of Consume through the handler.
type responseProgress struct {
	*subscription
	token              []byte
	records            []ConsumedRecord
	handled, committed int       // Numbers of first records.
	due                time.Time // Of the next commit of progress.
	history            failureHistory
}

// consume handles and commits the response. If it is interrupted, it commits its progress.
func (r *responseProgress) consume() (err error) {
	for err == nil && r.handled < len(r.records) {
		err = r.handleNext()
	}
	switch {
	case err == nil && (r.handled > r.committed || len(r.records) == 0):
		return r.commit(r.handled)
	case err != nil && r.handled > r.committed:
		if failure := r.commit(r.handled); failure != nil && errors.Is(err, errStopping) {
			return failure
		} else if failure != nil {
			r.warnOfUncommitted(failure)
		}
	}
	return err
}

// handleNext makes one attempt at the next record or list.
func (r *responseProgress) handleNext() error {
	rest := r.records[r.handled:]
	partition, count := rest[0].partition(), 1
	for limit := min(r.listLimit(rest[0].Offset, &r.history), len(rest)); count < limit && rest[count].partition() == partition; {
		count++
	}
	paused := r.client.pauses.has(r.config.Group, partition)
	if r.handled > r.committed && (paused || time.Now().After(r.due)) {
		if err := r.commit(r.handled); err != nil {
			return err
		}
	}
	if err := r.interruption(); err != nil {
		return err
	}
	if paused {
		return r.awaitChange()
	}
	if r.config.AtMostOnce {
		if err := r.commit(r.handled + count); err != nil {
			return err
		}
	}
	processed, err := r.attempt(rest[:count], &r.history)
	if r.handled += processed; processed < len(rest) && rest[processed].partition() != partition {
		r.history = failureHistory{}
	}
	return err
}

// awaitChange waits at the record of a paused partition, until there is a reason to look at it again.
func (r *responseProgress) awaitChange() error {
	r.warnOfPause.Do(func() {
		r.log.Warn("a paused partition holds up the others, because the broker is older than 0.5.0", "group", r.config.Group)
	})
	if r.revocations.Load() > 0 {
		return errPartitionMoves
	}
	select {
	case <-r.changed:
	case <-r.active.Done():
	}
	return nil
}

// commit commits the first records of the response.
func (r *responseProgress) commit(count int) (err error) {
	defer func() { r.committed, r.due = count, time.Now().Add(progressInterval) }()
	if len(r.token) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.detached, settleTimeout)
	defer cancel()
	c := r.client
	var response *pb.CommitResponse
	if count == len(r.records) {
		response, err = retry(ctx, c, "commit", c.messages.Commit, &pb.CommitRequest{Token: r.token})
	} else {
		request := &pb.CommitProgressRequest{Token: r.token, Pending: firstOffsets(r.records[count:])}
		response, err = retry(ctx, c, "commit", c.messages.CommitProgress, request)
	}
	if refused := response.GetRefused(); len(refused) > 0 {
		return fmt.Errorf("%w: %w", errPartitionMoves, itemError(refused[0].Error))
	}
	return err
}

// firstOffsets returns the first offset of each partition among the records.
func firstOffsets(records []ConsumedRecord) (offsets []*pb.PartitionOffset) {
	seen := map[topicPartition]bool{}
	for _, r := range records {
		if !seen[r.partition()] {
			seen[r.partition()] = true
			offsets = append(offsets, &pb.PartitionOffset{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset})
		}
	}
	return offsets
}
