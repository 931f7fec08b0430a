package tidemill

import (
	"errors"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

func servePublish(t *testing.T) (*Client, calls[pb.PublishRequest]) {
	requests := make(calls[pb.PublishRequest], 10)
	client, _ := script{pb.Messages_Publish_FullMethodName: requests.serve}.connect(t, Config{})
	return client, requests
}

func TestAWriteWithAnIdempotencyKeyIsRepeatedUnchanged(t *testing.T) {
	client, requests := servePublish(t)
	result := client.PublishAsync(t.Context(), "t", Record{Value: []byte("v"), IdempotencyKey: "k"})
	first := next(t, requests)
	first.respond <- broken
	second := next(t, requests)
	expectEqual(t, "the retry", []any{proto.Equal(first.request, second.request), second.request.IdempotencyKey}, []any{true, "k"})
	second.respond <- &pb.PublishResponse{Results: []*pb.PublishResult{{Offset: 7}}}
	expectEqual(t, "closing and counters", []any{client.Close(), client.Counters()}, []any{nil, Counters{Published: 1}})
	expectEqual(t, "the position", must(result.Wait(t.Context())), Position{Offset: 7})
}

func TestAnAtomicWriteIsNotRepeatedAfterDoubt(t *testing.T) {
	client, requests := servePublish(t)
	ended := make(chan error)
	go func() {
		_, err := client.PublishAtomic(t.Context(), "t", []Record{{}, {}})
		ended <- err
	}()
	next(t, requests).respond <- notReady
	next(t, requests).respond <- broken
	expectEqual(t, "the outcome is unknown", errors.Is(next(t, ended), ErrOutcomeUnknown), true)
	expectEqual(t, "requests, closing and counters", []any{len(requests), client.Close(), client.Counters()}, []any{0, nil, Counters{PublishFailures: 2}})
	for _, records := range [][]Record{nil, {{IdempotencyKey: "k"}}, {{}, {Partition: new(uint32(0))}}} {
		if _, err := client.PublishAtomic(t.Context(), "t", records); !hasCode(err, "INVALID_ARGUMENT") || !errors.Is(err, ErrNotWritten) {
			t.Errorf("%v gave %v", records, err)
		}
	}
}

func TestFlushReportsOnlyTheFailuresThatNobodyWaitedFor(t *testing.T) {
	client, _ := servePublish(t)
	var results []*Result
	for _, name := range []string{"a", "b", "c"} {
		results = append(results, client.PublishAsync(t.Context(), "t", Record{Headers: Headers{{Key: name + "\xff"}}}))
	}
	_, waited := results[0].Wait(t.Context())
	err := client.Flush(t.Context())
	if waited == nil || !errors.Is(err, ErrNotWritten) || !strings.Contains(err.Error(), `2, the first: not written: invalid header key "b`) {
		t.Errorf("Wait returned %v, and Flush %v", waited, err)
	}
	expectEqual(t, "closing", client.Close(), nil)
}
