package tidemill

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// returned is a handler's result that a transformation returns as its outputs.
type returned []Output

func (returned) Error() string { return "not a transformation" }

func startTransforming(t *testing.T, config ConsumeConfig) *consuming {
	c := startMember(t, config, true)
	c.assign(0)
	return c
}

// expectOutputs checks the outputs and dead letters that come with the progress up to an offset.
func (c *consuming) expectOutputs(id uint64, processed int64, want ...string) {
	c.t.Helper()
	var got []string
	c.await(id, func(u *pb.PartitionUpdate) bool {
		for _, list := range u.Outputs {
			for i, record := range must(destination{}.publishRequest(list.Records)).Records {
				got = append(got, fmt.Sprintf("%s %s from %d", list.Topic, record.Key, list.Sources[i]))
				expectEqual(c.t, "the progress covers the output", list.Sources[i] < u.GetProcessed(), true)
			}
		}
		for _, letter := range u.DeadLetters {
			got = append(got, fmt.Sprintf("letter %d: %s", letter.Offset, letter.Error))
			expectEqual(c.t, "the progress covers the letter", letter.Offset < u.GetProcessed(), true)
		}
		return u.GetProcessed() >= processed
	})
	expectEqual(c.t, "outputs", got, want)
}

func keyed(key string, size int) Output {
	return Output{Topic: "out", Key: []byte(key), Value: make([]byte, size)}
}

func TestOutputsAndDeadLettersTravelWithTheProgress(t *testing.T) {
	c := startTransforming(t, ConsumeConfig{DeadLetterTopic: "dead"})
	pending := &pb.GivenUpInput{Offset: 2, Error: "given up"}
	c.deliver(delivery(100, 0, 0, 2), &pb.PartitionDelivery{Assignment: 100, Offset: 2, NextOffset: 3, DeadLetter: true, PendingLetter: pending})
	for _, last := range []Output{{}, {Topic: "out", IdempotencyKey: "k"}, keyed("large", maxOutputBytes)} {
		c.expectCall(0, 0) <- returned{keyed("dropped", 0), last}
	}
	c.expectCall(0, 0) <- returned{keyed("a", 0), keyed("b", 0)}
	c.expectCall(0, 1) <- Reject(errBad)
	c.expectOutputs(100, 3, "out a from 0", "out b from 0", "letter 1: "+errBad.Error(), "letter 2: given up")
	c.responses <- &response{CommittedOutputs: 2, CommittedDeadLetters: 2}
	c.finish()
	expectEqual(t, "counters", c.Counters(), Counters{Published: 2, Handled: 1, HandlerFailures: 4, DeadLetters: 2})
}

func TestATopicsOutputsKeepTheirOrderAcrossNamedPartitions(t *testing.T) {
	c := startTransforming(t, ConsumeConfig{})
	c.deliver(delivery(100, 0, 0, 1))
	named := keyed("b", 0)
	named.Partition = new(uint32(3))
	c.expectCall(0, 0) <- returned{keyed("a", 0), named, keyed("c", 0)}
	var partitions []*uint32
	for _, list := range next(t, c.requests).Updates[0].Outputs {
		partitions = append(partitions, list.Partition)
	}
	expectEqual(t, "the lists' partitions", partitions, []*uint32{nil, named.Partition, nil})
	c.finish()
}

func TestLargeOutputsAreSplitBetweenRecords(t *testing.T) {
	c := startTransforming(t, ConsumeConfig{})
	c.deliver(delivery(100, 0, 0, 3))
	for offset := range int64(3) {
		c.expectCall(0, offset) <- returned{keyed("k", 200<<10)}
	}
	for offset := range int64(3) {
		updates := next(t, c.requests).Updates
		expectEqual(t, "the request", []any{len(updates), updates[0].GetProcessed(), updates[0].Outputs[0].Sources}, []any{1, offset + 1, []int64{offset}})
	}
	c.finish()
}

func TestAResumptionDropsTheOutputsThatItCovers(t *testing.T) {
	c := startTransforming(t, ConsumeConfig{})
	c.deliver(delivery(100, 0, 0, 2))
	c.expectCall(0, 0) <- returned{keyed("covered", 0)}
	running := c.expectCall(0, 1)
	c.reopen(map[uint64]presented{100: {1, 2, false}})
	running <- returned{keyed("later", 0)}
	c.resume()
	c.expectOutputs(100, 2, "out later from 1")
	c.finish()
}

func TestARefusedOutputIsAFailureOfItsInput(t *testing.T) {
	failures := make(chan string, 1)
	c := startTransforming(t, ConsumeConfig{DeadLetterTopic: "dead", MaxAttempts: 3, OnFailure: func(r ConsumedRecord, err error, attempt int) Action {
		failures <- fmt.Sprint(r.Offset, attempt, hasCode(err, "KEY_REQUIRED"))
		return Retry
	}})
	c.responses <- &response{Lost: []uint64{100}, LossReasons: []*pb.LossReason{{Assignment: 100, Reason: "an output was refused"}}}
	expectEqual(t, "the warning has the reason", strings.Contains(next(t, c.warnings), "an output was refused"), true)
	refused := &pb.RefusedOutput{Offset: 0, Attempt: 3, Error: &pb.Error{Code: "KEY_REQUIRED", Message: "no key"}}
	c.responses <- &response{Assigned: []*pb.PartitionAssignment{{Id: 101, Topic: "t", Refused: refused}}}
	c.deliver(delivery(101, 0, 0, 2))
	c.expectCall(0, 1) <- nil
	expectEqual(t, "offset, attempt and code", next(t, failures), "0 3 true")
	c.expectOutputs(101, 2, "letter 0: no key (KEY_REQUIRED)")
	c.finish()
}

func TestAChosenStartDropsTheEarlierDeliveries(t *testing.T) {
	c := startConsuming(t, ConsumeConfig{OnAssigned: func(_ context.Context, _ string, partition uint32, offset int64) (int64, error) {
		return offset - 7, []error{nil, errBad}[partition]
	}})
	c.responses <- &response{Assigned: []*pb.PartitionAssignment{{Id: 100, Topic: "t", Offset: 9}}, Deliveries: []*pb.PartitionDelivery{delivery(100, 0, 9, 10)}}
	expectEqual(t, "the seek", c.await(100, func(u *pb.PartitionUpdate) bool { return u.Seek != nil }).GetSeek(), 2)
	c.deliver(delivery(100, 0, 10, 11), delivery(100, 1, 2, 3))
	c.expectCall(0, 2) <- nil
	c.expectProgress(100, 3)
	c.assign(1)
	c.endAfterClient(io.EOF)
	expectEqual(t, "the error and further calls", []any{next(t, c.ended), len(c.calls)}, []any{errBad, 0})
}

func TestABrokerMustConfirmEachMode(t *testing.T) {
	client, _ := script{pb.Messages_ConsumeStream_FullMethodName: sendAndStay(&response{Resumable: true})}.connect(t, Config{})
	config := ConsumeConfig{Topics: []string{"t"}, Group: "g"}
	transforming := client.Transform(t.Context(), "", config, noOutputs)
	config.OnAssigned = func(context.Context, string, uint32, int64) (int64, error) { return 0, nil }
	_, reading := collect(client.Read(t.Context(), "t", ReadConfig{OnCaughtUp: func() {}}))
	for _, err := range []error{transforming, client.Consume(t.Context(), config, nil), reading} {
		if !hasCode(err, "UNSUPPORTED") {
			t.Errorf("got %v", err)
		}
	}
}

func noOutputs(context.Context, ConsumedRecord) ([]Output, error) { return nil, nil }
