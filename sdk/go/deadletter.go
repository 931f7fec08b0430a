package tidemill

import (
	"context"
	"fmt"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// checkDeadLetterTopic makes a missing topic or grant fail at the start, and not at the first bad record.
// It also returns nil when ctx ends.
func (c *consumer) checkDeadLetterTopic(ctx context.Context) error {
	if c.config.DeadLetterTopic == "" {
		return nil
	}
	if _, err := c.config.compilePattern(); err != nil {
		c.log.Warn("cannot check that the pattern excludes the dead-letter topic", "topic", c.config.DeadLetterTopic, "error", err)
	}
	request := &pb.InitPublisherRequest{Topic: c.config.DeadLetterTopic}
	for {
		_, err := c.client.retry(ctx, c.streams.what, c.client.messages.InitPublisher, request)
		switch {
		case err == nil || ctx.Err() != nil:
			return nil
		case !c.streams.awaits(err):
			return fmt.Errorf("cannot use the DeadLetterTopic %q: %w", request.Topic, err)
		case !c.streams.wait(ctx, err):
			return nil
		}
	}
}

// publishDeadLetter makes one attempt for a record that was given up. It returns the next step, and the attempt's error.
func (c *consumer) publishDeadLetter(record ConsumedRecord, failed *failedRecord) (step, error) {
	ctx, cancel := context.WithTimeout(c.detached, settleTimeout)
	defer cancel()
	request := &pb.PublishDeadLetterRequest{
		Group: c.config.Group, Record: &pb.PartitionOffset{Topic: record.Topic, Partition: record.Partition, Offset: record.Position},
		DeadLetterTopic: c.config.DeadLetterTopic, Attempts: uint32(failed.attempts),
		Rejected: isRejection(failed.err), Error: errorText(failed.err),
	}
	response, err := c.client.messages.PublishDeadLetter(ctx, request)
	if err != nil {
		err = fmt.Errorf("cannot publish a dead letter to %s: %w", request.DeadLetterTopic, c.client.convert(err))
		c.warn("retrying: the dead letter failed", record, "error", err)
		failed.failures++
		return stepRetry, err
	}
	if response.GetGone() {
		c.warnOfGoneRecord(record, record.Position)
	} else {
		c.warn("wrote the record to the dead-letter topic", record, "to", request.DeadLetterTopic, "attempts", failed.attempts, "error", failed.err)
		c.client.counters.deadLetters.Add(1)
	}
	*failed = failedRecord{}
	return stepAdvance, nil
}

// warnOfGoneRecord is about a position in the partition of a neighbouring record.
func (c *consumer) warnOfGoneRecord(neighbour ConsumedRecord, position int64) {
	c.log.Warn("no dead letter was written, because the record no longer exists",
		"topic", neighbour.Topic, "partition", neighbour.Partition, "position", position)
}

// noteDeadLetter logs and counts a record that the broker has given up. The broker can repeat that delivery after a pause or on
// the next stream. It needs the mutex.
func (d *dispatcher) noteDeadLetter(a *assignment, delivery *pb.PartitionDelivery) {
	if position := delivery.Offset; position >= a.deadLettersUntil {
		a.deadLettersUntil = position + 1
		if delivery.PendingLetter == nil { // A transformation's is counted when it is committed.
			d.client.counters.deadLetters.Add(1)
		}
		d.log.Warn("the broker has made the record a dead letter", "topic", a.partition.topic, "partition", a.partition.index, "position", position)
	}
}
