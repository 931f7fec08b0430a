package tidemill

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

func TestAnOlderBrokerGetsListsDeadLettersAndPauses(t *testing.T) {
	published, committedAtPause := make(calls[pb.PublishRequest], 10), newSignal()
	client, _ := script{
		pb.Messages_Publish_FullMethodName: published.serve,
		pb.Messages_CommitProgress_FullMethodName: func(stream grpc.ServerStream) error {
			var request pb.CommitProgressRequest
			err := stream.RecvMsg(&request)
			if err == nil && request.Pending[0].Partition == 1 {
				committedAtPause.raise()
			}
			return errors.Join(err, stream.SendMsg(&pb.CommitResponse{}))
		},
		pb.Messages_Consume_FullMethodName: func(stream grpc.ServerStream) error {
			bad := &pb.ConsumedRecord{Topic: "t", Offset: 1, Value: []byte("bad"), Headers: []*pb.Header{{Key: "tidemill-deliveries"}, {Key: "own"}}}
			records := []*pb.ConsumedRecord{{Topic: "t"}, bad, {Topic: "t", Partition: 1}, {Topic: "t", Partition: 1, Offset: 1}}
			return errors.Join(stream.SendMsg(&pb.ConsumeResponse{Records: records, Token: []byte("token")}), untilCancelled(stream))
		},
	}.connect(t, Config{})
	client.Pause("g", "t", 1)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var lists []string
	ended := make(chan error)
	go func() {
		config := ConsumeConfig{Topics: []string{"t"}, Group: "g", DeadLetterTopic: "dead"}
		ended <- client.ConsumeBatches(ctx, config, func(_ context.Context, records []ConsumedRecord) error {
			last := records[len(records)-1]
			lists = append(lists, fmt.Sprintf("%d: %d-%d", last.Partition, records[0].Offset, last.Offset))
			if last.Partition == 1 {
				stop()
			} else if last.Offset == 1 {
				clear(last.Value)
				return Reject(errBad)
			}
			return nil
		})
	}()
	letter := next(t, published)
	parts := []string{string(letter.request.Records[0].Value)}
	for _, header := range letter.request.Records[0].Headers {
		parts = append(parts, strings.TrimPrefix(header.Key, reservedHeaderPrefix)+"="+string(header.Value))
	}
	expectEqual(t, "the dead letter", strings.Join(parts, " "),
		"bad own= origin-queue=g origin-topic=t origin-partition=0 origin-offset=1 deliveries=1 dead-letter-reason=rejected last-error=bad record")
	letter.respond <- &pb.PublishResponse{}
	next(t, committedAtPause)
	client.Resume("g", "t")
	expectEqual(t, "the consumer's error", next(t, ended), nil)
	expectEqual(t, "lists", lists, []string{"0: 0-1", "0: 0-0", "0: 1-1", "1: 0-1"})
}
