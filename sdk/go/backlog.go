package tidemill

import (
	"slices"
	"time"

	pb "tidemill.dev/sdk/go/tidemillv1"
)

// backlog holds the unprocessed records of an assignment, and decodes them only when they are about to be handled.
type backlog struct {
	partition    topicPartition
	records      []ConsumedRecord   // Those that are decoded.
	decodedUntil int64              // Every earlier offset is processed or in records.
	queue        []arrival          // The deliveries that are not completely decoded.
	queued       int                // The sum of their counts.
	reader       *deliveryReader    // Of the first delivery, or nil.
	gapsUntil    int64              // The gaps before this offset have been reported.
	letters      []*pb.GivenUpInput // For a transformation: the dead letters of the records that were passed since the last progress.
}

type arrival struct {
	*pb.PartitionDelivery
	at    time.Time
	count int // About how many records it still has.
}

func (b *backlog) add(a arrival) {
	b.queue, b.queued = append(b.queue, a), b.queued+a.count
}

func (b *backlog) isEmpty() bool { return len(b.records) == 0 && len(b.queue) == 0 }

// position returns the offset before which everything is processed.
func (b *backlog) position() int64 {
	if len(b.records) > 0 {
		return b.records[0].Position
	}
	return b.decodedUntil
}

// listWait returns how much longer a list of up to limit records should wait to fill.
func (b *backlog) listWait(limit int, wait time.Duration) time.Duration {
	if len(b.records) > 0 || b.queued == 0 || b.queued >= limit || b.queue[len(b.queue)-1].Isolated {
		return 0
	}
	first := slices.IndexFunc(b.queue, func(a arrival) bool { return a.count > 0 })
	return time.Until(b.queue[first].at.Add(wait))
}

// peek returns up to limit first records, and reports the gaps that it passes. The result is valid until the next change.
func (b *backlog) peek(limit int, n *notifier) ([]ConsumedRecord, error) {
	b.records = slices.Grow(b.records, max(min(limit-len(b.records), b.queued), 0))
	for len(b.records) < limit && len(b.queue) > 0 {
		head := &b.queue[0]
		if b.reader == nil {
			b.reader = new(readDelivery(b.partition, head.PartitionDelivery, b.decodedUntil))
			if gap := head.Gap; gap != nil && gap.To > b.gapsUntil {
				gap.From, b.gapsUntil = max(gap.From, b.gapsUntil), gap.To
				n.gap(b.partition, gap)
			}
			if head.PendingLetter != nil && head.Offset >= b.decodedUntil {
				b.letters = append(b.letters, head.PendingLetter)
			}
		}
		last := len(b.records)
		b.records = append(b.records, ConsumedRecord{})
		found, err := b.reader.next(&b.records[last])
		if found {
			b.decodedUntil = b.records[last].Position + 1
		} else {
			b.records = slices.Delete(b.records, last, last+1)
		}
		if err != nil {
			return nil, err
		}
		if b.reader.exhausted() {
			b.decodedUntil, b.queued = max(b.decodedUntil, head.NextOffset), b.queued-head.count
			*head = arrival{}
			b.queue, b.reader = b.queue[1:], nil
		} else if head.count > 1 {
			head.count, b.queued = head.count-1, b.queued-1
		}
	}
	return b.records[:min(limit, len(b.records))], nil
}

// drop removes the first records, which are processed.
func (b *backlog) drop(count int) {
	if count < len(b.records) {
		b.records = b.records[count:]
	} else {
		b.records = b.records[:0]
	}
}

// trim frees the memory of processed records.
func (b *backlog) trim() {
	if len(b.records) == 0 {
		b.records = nil
	}
}

// rewind drops everything, because the broker delivers it again or to another member.
func (b *backlog) rewind() {
	*b = backlog{partition: b.partition, decodedUntil: b.position(), gapsUntil: b.gapsUntil}
}
