package tidemill

import (
	"bytes"
	"slices"
	"time"
	"unicode/utf8"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

const (
	traceparentHeader = "traceparent"
	// What a record and a header occupy in memory besides their bytes. They also keep a request within the broker's header limit.
	recordOverheadBytes = 256
	headerOverheadBytes = 64
	// The broker's limit for a request.
	maxRecordBytes = 16 << 20
)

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

// encode returns a copy that the caller's later changes cannot alter, and its size.
func (r Record) encode() (*pb.Record, int64, error) {
	headers, size, err := encodeHeaders(r.Headers, r.Traceparent, len(r.Key)+len(r.Value))
	if err != nil {
		return nil, 0, err
	}
	record := &pb.Record{Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value), Headers: headers}
	if !r.Timestamp.IsZero() {
		record.TimestampMs = r.Timestamp.UnixMilli()
	}
	return record, size, nil
}

func (m Message) encode() (*pb.OutgoingMessage, int64, error) {
	headers, size, err := encodeHeaders(m.Headers, m.Traceparent, len(m.Key)+len(m.Body)+len(m.DedupID))
	switch {
	case err != nil:
		return nil, 0, err
	case m.TTL < 0 || m.Delay != nil && *m.Delay < 0:
		return nil, 0, invalid("invalid Delay or TTL: they must not be negative")
	case !utf8.ValidString(m.DedupID):
		return nil, 0, invalid("invalid DedupID: it must be UTF-8")
	}
	message := &pb.OutgoingMessage{
		Key: bytes.Clone(m.Key), Body: bytes.Clone(m.Body), Headers: headers,
		TtlMs: milliseconds(m.TTL), Priority: m.Priority, DedupId: m.DedupID,
	}
	if m.Delay != nil {
		message.DelayMs = new(milliseconds(*m.Delay))
	}
	return message, size, nil
}

// milliseconds rounds up, because 0 often selects a default.
func milliseconds(d time.Duration) uint64 {
	return (uint64(max(d, 0)) + uint64(time.Millisecond) - 1) / uint64(time.Millisecond)
}

// encodeHeaders also returns the size of the whole record, whose other fields have payloadBytes.
func encodeHeaders(headers Headers, traceparent string, payloadBytes int) ([]*pb.Header, int64, error) {
	if traceparent != "" && headers.Get(traceparentHeader) == nil {
		headers = append(slices.Clip(headers), Header{traceparentHeader, []byte(traceparent)})
	}
	var encoded []*pb.Header
	size := int64(payloadBytes) + recordOverheadBytes
	for _, header := range headers {
		if !utf8.ValidString(header.Key) {
			return nil, 0, invalid("invalid header key %.64q: it must be UTF-8", header.Key)
		}
		size += int64(len(header.Key)+len(header.Value)) + headerOverheadBytes
		encoded = append(encoded, &pb.Header{Key: header.Key, Value: bytes.Clone(header.Value)})
	}
	if size > maxRecordBytes {
		return nil, 0, &Error{Code: "MESSAGE_TOO_LARGE", Message: "the record is larger than the limit of 16 MiB for a request"}
	}
	return encoded, size, nil
}

func decodeHeaders(encoded []*pb.Header) (headers Headers) {
	for _, header := range encoded {
		headers = append(headers, Header{header.Key, header.Value})
	}
	return headers
}
