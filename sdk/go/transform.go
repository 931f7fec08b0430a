package tidemill

import (
	"cmp"
	"context"
	"unicode/utf8"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// Output is a record that a transformation writes to a topic.
type Output struct {
	Topic string
	Record
}

// Transform is like [Client.Consume], but the function returns records. The broker commits them and the group's offsets in one
// transaction, so each input takes effect exactly once. The function may be called again for a record whose transaction did not
// commit, so it should have no other effects.
//
// An output with a wrong size, key or schema is a failure of its input. A missing topic or grant ends the call with an error, but
// WaitForCreation also applies to the topics of the outputs. An output without a traceparent gets the trace context of its input.
// AtMostOnce and OnAssigned are invalid here.
//
// The name may be empty. It is only the default for [ConsumeConfig.Name], and need not be unique.
func (c *Client) Transform(
	ctx context.Context, name string, config ConsumeConfig, transform func(context.Context, ConsumedRecord) ([]Output, error),
) error {
	switch {
	case config.AtMostOnce || config.OnAssigned != nil:
		return invalid("invalid AtMostOnce or OnAssigned: Transform does not accept them")
	case transform == nil:
		return invalid("invalid transformation: it must not be nil")
	}
	config.Name = cmp.Or(config.Name, name)
	return c.consume(ctx, config, handlers{transform: transform})
}

// callTransform stages all outputs of one input, or none.
func (c *consumer) callTransform(a *assignment, input ConsumedRecord) error {
	if refused := a.refused; refused != nil && refused.Offset == input.Position {
		a.refused = nil
		earlier := max(int(refused.Attempt), 1) - 1
		a.history.record = failedRecord{position: input.Position, attempts: earlier, failures: earlier, backoff: backoffAfter(earlier)}
		return itemError(refused.Error)
	}
	inherited := input.Headers.traceContext() // The function may change its record.
	outputs, err := c.transform(a.ctx, input)
	if err != nil {
		return err
	}
	if len(outputs) > maxListRecords {
		return tooLarge("a record has %d outputs, and the limit is %d", len(outputs), maxListRecords)
	}
	staged, bytes := a.outputs.staged[:0], 0
	for _, output := range outputs {
		switch {
		case output.Topic == "" || !utf8.ValidString(output.Topic):
			return invalid("invalid Topic %.64q of an output: use the name of a topic", output.Topic)
		case output.IdempotencyKey != "":
			return invalid("invalid IdempotencyKey: an output does not accept it")
		}
		if output.Traceparent == "" {
			output.Headers = output.Headers.withTraceContext(inherited)
		}
		output.Traceparent = c.client.trace(a.ctx, output.Traceparent)
		it, err := output.item()
		if err != nil {
			return err
		}
		staged = append(staged, stagedOutput{topicDestination(output.Topic, output.Partition), input.Position, it})
		bytes += it.encodedBytes()
	}
	if bytes > maxOutputBytes {
		return tooLarge("the outputs of a record have %d bytes, and the limit is 15 MiB", bytes)
	}
	a.outputs.staged = staged
	return nil
}

// stageDeadLetter gives a record up in the transaction that passes it.
func (c *consumer) stageDeadLetter(a *assignment, record ConsumedRecord) {
	failed := &a.history.record
	c.warn("sending the record to the dead-letter topic", record, "to", c.config.DeadLetterTopic, "attempts", failed.attempts, "error", failed.err)
	a.backlog.letters = append(a.backlog.letters, &pb.GivenUpInput{
		Offset: record.Position, Attempts: uint32(failed.attempts), Rejected: isRejection(failed.err), Error: errorText(failed.err),
	})
	*failed = failedRecord{}
}
