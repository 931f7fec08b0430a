package tidemill

import (
	"slices"
	"time"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

const traceparentHeader = "traceparent"

// Header is a named value of a record or message.
type Header struct {
	Key   string
	Value []byte
}

// Headers are kept in order, and their keys may repeat.
type Headers []Header

// Get returns the value of the last header with this key, or nil.
func (h Headers) Get(key string) []byte {
	for _, header := range slices.Backward(h) {
		if header.Key == key {
			return header.Value
		}
	}
	return nil
}

// Traceparent returns the W3C trace context that the publisher set, or "".
func (h Headers) Traceparent() string { return string(h.Get(traceparentHeader)) }

// Record is a record to publish to a topic. A nil key or value differs from an empty one.
type Record struct {
	Key         []byte // Records with the same key go to the same partition and keep their order.
	Value       []byte // In a compacted topic, nil deletes the key.
	Headers     Headers
	Timestamp   time.Time // The default is the broker's current time.
	Partition   *uint32   // The default is chosen by the key.
	Traceparent string    // Stored as the header "traceparent", unless Headers has one.
	// IdempotencyKey names this write in up to 128 bytes. The same key and record are stored only once within the topic's
	// "dedup.window.ms", or else up to an hour. Such a record has a request of its own, and is not ordered with others.
	IdempotencyKey string
}

// Message is a message to send to a queue.
type Message struct {
	Key         []byte // A FIFO queue requires it, and keeps the order of messages with the same key.
	Body        []byte
	Headers     Headers
	Delay       *time.Duration // How long the message stays invisible. The default is the queue's delay.
	TTL         time.Duration  // How long after sending the message expires. The default is the queue's.
	Priority    uint32         // Higher priorities are delivered first.
	DedupID     string         // A second message with this ID is not stored within the queue's deduplication window.
	Traceparent string         // Stored as the header "traceparent", unless Headers has one.
}

// milliseconds rounds up, because 0 often selects a default.
func milliseconds(d time.Duration) uint64 {
	return (uint64(max(d, 0)) + uint64(time.Millisecond) - 1) / uint64(time.Millisecond)
}

func encodeHeaders(headers Headers) (encoded []*pb.Header) {
	for _, header := range headers {
		encoded = append(encoded, &pb.Header{Key: header.Key, Value: header.Value})
	}
	return encoded
}

func decodeHeaders(encoded []*pb.Header) (headers Headers) {
	for _, header := range encoded {
		headers = append(headers, Header{header.Key, header.Value})
	}
	return headers
}
