//! What one partition's part of a fetch response adds to a copy, and what it withholds.

use std::ops::Range;

pub(super) use tidemill_kafka_client::batches::{Selected, Unsupported, select, select_readable};
use tidemill_kafka_wire::messages::FetchedPartition;
use tidemill_types::Offset;

/// The parts of `offsets` that a Tidemill source withholds because they hold redriven messages, in order and without overlap.
pub(super) fn withheld(offsets: Range<Offset>, fetched: &FetchedPartition) -> Vec<Range<Offset>> {
    let (mut rest, mut parts) = (offsets, Vec::new());
    for listed in &fetched.withheld {
        let part = Offset(listed.from).max(rest.start)..Offset(listed.to).min(rest.end);
        if !part.is_empty() {
            rest.start = part.end;
            parts.push(part);
        }
    }
    parts
}

#[cfg(test)]
pub(super) mod tests {
    use bytes::Bytes;
    use tidemill_kafka_client::{batches::why_uncopyable, readable::LIMITS};
    use tidemill_kafka_wire::{RecordBatch, Records, messages::AbortedTransaction};
    use tidemill_record::{
        BatchBuilder, BatchOptions, Limits, ProducerFields,
        control::{self, Marker, MarkerKind},
    };

    use super::*;

    fn on_the_wire(bytes: &Bytes, base_offset: i64, leader_epoch: i32) -> RecordBatch {
        RecordBatch { base_offset, leader_epoch, rest: bytes.slice(RecordBatch::PREFIX..) }
    }

    /// Two records with the timestamp 1,000, in epoch 3, and in a transaction if there is a producer.
    pub(in crate::copy) fn data(base_offset: i64, producer: Option<i64>) -> RecordBatch {
        let mut builder = BatchBuilder::new(Limits::DEFAULT);
        for _ in 0..2 {
            builder.append(1_000, None, Some(b"v"), &[]).unwrap();
        }
        let options = BatchOptions {
            producer: producer.map(|id| ProducerFields { id, epoch: 0, base_sequence: 0 }),
            transactional: producer.is_some(),
            ..BatchOptions::default()
        };
        on_the_wire(&builder.finish_with(&options).unwrap(), base_offset, 3)
    }

    /// It is in epoch 4.
    pub(in crate::copy) fn marker(offset: i64, producer: i64, kind: MarkerKind) -> RecordBatch {
        let marker = Marker { kind, coordinator_epoch: 0 };
        on_the_wire(&control::marker_batch(marker, producer, 0, 0, Offset(0), 0).unwrap(), offset, 4)
    }

    pub(in crate::copy) fn response(high_watermark: i64, batches: Vec<RecordBatch>) -> FetchedPartition {
        FetchedPartition {
            high_watermark,
            last_stable_offset: high_watermark,
            log_start: 0,
            records: Records(batches),
            ..Default::default()
        }
    }

    /// The base offsets of the kept batches, the new end, and the epoch.
    fn summary(end: i64, fetched: &FetchedPartition) -> Option<(Vec<i64>, i64, Option<i32>)> {
        let selected = select(Offset(end), fetched).unwrap()?;
        let bases = selected.batches.iter().map(|batch| batch.header.base_offset.0).collect();
        Some((bases, selected.next.0, selected.epoch))
    }

    #[test]
    fn aborted_batches_and_markers_become_gaps() {
        let batches = vec![
            data(0, Some(7)),
            marker(2, 7, MarkerKind::Commit),
            data(3, Some(7)),
            data(5, Some(8)),
            data(7, None),
            marker(9, 7, MarkerKind::Abort),
            data(10, Some(7)),
            marker(12, 8, MarkerKind::Commit),
            marker(13, 7, MarkerKind::Commit),
            data(14, Some(8)),
            marker(16, 8, MarkerKind::Abort),
        ];
        let aborted = [(8, 14), (7, 3)]
            .map(|(producer_id, first_offset)| AbortedTransaction { producer_id, first_offset });
        let fetched = FetchedPartition { aborted: Some(aborted.to_vec()), ..response(17, batches) };
        assert_eq!(summary(0, &fetched), Some((vec![0, 5, 7, 10], 17, Some(4))));
    }

    #[test]
    fn a_batch_keeps_its_bytes_and_may_start_before_the_end() {
        let fetched = response(6, vec![data(2, None), data(4, None)]);
        assert_eq!(summary(3, &fetched), Some((vec![2, 4], 6, Some(3))));
        assert_eq!(summary(6, &fetched), None);
        let selected = select(Offset(4), &fetched).unwrap().unwrap();
        assert_eq!(selected.batches[0].bytes[RecordBatch::PREFIX..], fetched.records.0[1].rest[..]);
        assert_eq!(selected.first_timestamp_ms, Some(1_000));
        assert_eq!(select(Offset(0), &fetched).unwrap().unwrap().first_timestamp_ms, None);
    }

    #[test]
    fn nothing_is_taken_beyond_the_high_watermark_or_from_an_open_transaction() {
        assert_eq!(summary(0, &response(4, vec![data(1 << 50, None)])), None);
        let open = response(4, vec![data(0, None), data(2, Some(7))]);
        assert_eq!(
            summary(0, &FetchedPartition { last_stable_offset: 2, ..open }),
            Some((vec![0], 2, Some(3)))
        );
    }

    #[test]
    fn a_batch_that_is_corrupt_old_or_too_large_is_unsupported_after_those_before_it() {
        let changed = |change: &dyn Fn(&mut Vec<u8>)| {
            let mut rest = data(2, None).rest.to_vec();
            change(&mut rest);
            RecordBatch { rest: rest.into(), ..data(2, None) }
        };
        for (bad, expected) in [
            (changed(&|rest| rest[50] ^= 1), "checksum mismatch"),
            (changed(&|rest| rest[0] = 0), "message format 0"),
            (changed(&|rest| rest[0] = 1), "message format 1"),
            (changed(&|rest| rest.resize(LIMITS.batch, 0)), "the maximum is"),
            (changed(&Vec::clear), "its length is invalid"),
        ] {
            assert!(why_uncopyable(&bad, false).unwrap().contains(expected));
            let fetched = response(6, vec![data(0, None), bad, data(4, None)]);
            assert_eq!(summary(0, &fetched), Some((vec![0], 2, Some(3))));
            let Unsupported { offset, why, .. } = select(Offset(2), &fetched).unwrap_err();
            assert!(offset == 2 && why.contains(expected), "{why}");
        }
    }
}
