package tidemill

import (
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

const (
	// What a record and a header occupy in memory besides their bytes.
	recordOverheadBytes = 64
	headerOverheadBytes = 64
	// The most that Protobuf adds to a record without headers: three tags with their lengths, and the timestamp.
	maxFramingBytes = 26
	// The broker's limit for a request.
	maxRecordBytes = 16 << 20
)

// The numbers of the fields in RecordList, Record and Header.
const (
	listRecordsField     = 1
	keyField             = 1
	valueField           = 2
	recordHeadersField   = 3
	recordTimestampField = 4
)

// item is a valid record or message that is about to be copied into a batch. A record still refers to the caller's buffers.
type item struct {
	key, value  []byte
	headers     Headers
	timestampMs int64
	message     []byte // Instead of the other fields: a message, encoded as a field of SendRequest.
	size        int64  // The room that it takes.
}

func (r *Record) item() (item, error) {
	headers, size, err := checkHeaders(r.Headers, r.Traceparent, len(r.Key)+len(r.Value))
	it := item{key: r.Key, value: r.Value, headers: headers, size: size}
	if !r.Timestamp.IsZero() {
		it.timestampMs = r.Timestamp.UnixMilli()
	}
	return it, err
}

func (m *Message) item() (item, error) {
	headers, size, err := checkHeaders(m.Headers, m.Traceparent, len(m.Key)+len(m.Body)+len(m.DedupID))
	switch {
	case err != nil:
		return item{}, err
	case m.TTL < 0 || m.Delay != nil && *m.Delay < 0:
		return item{}, invalid("invalid Delay or TTL: they must not be negative")
	case !utf8.ValidString(m.DedupID):
		return item{}, invalid("invalid DedupID: it must be UTF-8")
	}
	message := &pb.OutgoingMessage{
		Key: m.Key, Body: m.Body, Headers: encodeHeaders(headers), TtlMs: milliseconds(m.TTL), Priority: m.Priority, DedupId: m.DedupID,
	}
	if m.Delay != nil {
		message.DelayMs = new(milliseconds(*m.Delay))
	}
	encoded, err := proto.Marshal(&pb.SendRequest{Messages: []*pb.OutgoingMessage{message}})
	if err != nil {
		return item{}, invalid("cannot encode the message: %v", err)
	}
	return item{message: encoded, size: size}, nil
}

// checkHeaders adds the traceparent. It also returns the size of the whole record, whose other fields have payloadBytes.
func checkHeaders(headers Headers, traceparent string, payloadBytes int) (Headers, int64, error) {
	if traceparent != "" && headers.Get(traceparentHeader) == nil {
		headers = append(slices.Clip(headers), Header{traceparentHeader, []byte(traceparent)})
	}
	size := int64(payloadBytes) + recordOverheadBytes
	for _, header := range headers {
		if !utf8.ValidString(header.Key) {
			return nil, 0, invalid("invalid header key %.64q: it must be UTF-8", header.Key)
		}
		size += int64(len(header.Key)+len(header.Value)) + headerOverheadBytes
	}
	if size > maxRecordBytes {
		return nil, 0, tooLarge("the record is larger than the limit of 16 MiB for a request")
	}
	return headers, size, nil
}

func (it *item) maxEncodedBytes() int {
	if it.message != nil {
		return len(it.message)
	}
	return int(it.size) - recordOverheadBytes + maxFramingBytes
}

// appendTo appends the item's encoding. It writes a record without the generated code, which would allocate for each one.
func (it *item) appendTo(list []byte) []byte {
	if it.message != nil {
		return append(list, it.message...)
	}
	list = beginField(list, listRecordsField, it.recordLength())
	list = appendOptional(appendOptional(list, keyField, it.key), valueField, it.value)
	for _, header := range it.headers {
		list = beginField(list, recordHeadersField, headerLength(header))
		list = append(beginField(list, keyField, len(header.Key)), header.Key...)
		list = appendOptional(list, valueField, header.Value)
	}
	if it.timestampMs != 0 {
		list = protowire.AppendVarint(protowire.AppendTag(list, recordTimestampField, protowire.VarintType), uint64(it.timestampMs))
	}
	return list
}

// encodedBytes returns the size of a record in a RecordList.
func (it *item) encodedBytes() int { return fieldLength(it.recordLength()) }

func (it *item) recordLength() int {
	length := optionalLength(it.key) + optionalLength(it.value)
	for _, header := range it.headers {
		length += fieldLength(headerLength(header))
	}
	if it.timestampMs != 0 {
		length += 1 + protowire.SizeVarint(uint64(it.timestampMs))
	}
	return length
}

// fieldLength adds the tag, which has one byte for all these fields, and the length to a field's content.
func fieldLength(content int) int { return 1 + protowire.SizeBytes(content) }

func headerLength(header Header) int {
	return fieldLength(len(header.Key)) + optionalLength(header.Value)
}

func optionalLength(value []byte) int {
	if value == nil {
		return 0
	}
	return fieldLength(len(value))
}

func beginField(list []byte, field protowire.Number, length int) []byte {
	return protowire.AppendVarint(protowire.AppendTag(list, field, protowire.BytesType), uint64(length))
}

func appendOptional(list []byte, field protowire.Number, value []byte) []byte {
	if value == nil {
		return list
	}
	return append(beginField(list, field, len(value)), value...)
}
