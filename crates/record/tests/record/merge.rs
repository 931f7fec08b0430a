//! Merged batches decode like their sources, and never hide damage.

#![allow(clippy::unwrap_used, reason = "a test")]

use bytes::Bytes;
use proptest::{collection::vec, option, prelude::*};
use tidemill_record::{
    BatchBuilder, BatchHeader, BatchOptions, Compacted, Compactor, Compression, HeaderRef, Limits, Merger,
    ProducerFields, Provenance, Record, check_stored,
    merge::{MAX_MERGED_BYTES, SMALL_BATCH_BYTES},
    records,
};
use tidemill_types::Offset;

type Log = Vec<(Offset, Bytes)>;

const NOW: i64 = 1_800_000_000_000;
const PRODUCER: ProducerFields = ProducerFields { id: 7, epoch: 1, base_sequence: 5 };

/// How a batch differs from an ordinary one.
#[derive(Clone, Copy, Debug)]
enum Kind {
    Plain,
    Idempotent,
    AfterGap,
    OtherEpoch,
    Compressed,
    Transactional,
    AppendTime,
    Marked,
    NoTimestamp,
    Compacted,
}

const APART: [Kind; 8] = [
    Kind::AfterGap,
    Kind::OtherEpoch,
    Kind::Compressed,
    Kind::Transactional,
    Kind::AppendTime,
    Kind::Marked,
    Kind::NoTimestamp,
    Kind::Compacted,
];

/// A timestamp, a key, the size of a value and the value of a header.
type Content = (i64, Option<Vec<u8>>, Option<usize>, Option<u8>);

fn content(timestamp: i64, value_bytes: usize) -> Content {
    (timestamp, Some(b"key".to_vec()), Some(value_bytes), None)
}

fn append(log: &mut Log, kind: Kind, contents: &[Content]) {
    let end = log.last().map_or(100, |(base, bytes)| base.0 + i64::from(header(bytes).last_offset_delta) + 1);
    let base = Offset(end + i64::from(matches!(kind, Kind::AfterGap)));
    let mut builder = BatchBuilder::new(Limits::DEFAULT);
    for (timestamp, key, value_bytes, header) in contents {
        let timestamp = if matches!(kind, Kind::NoTimestamp) { -1 } else { *timestamp };
        let value = value_bytes.map(|n| vec![end.to_le_bytes()[0]; n]);
        let given =
            header.as_ref().map(|byte| HeaderRef { key: "h", value: Some(std::slice::from_ref(byte)) });
        let copied = HeaderRef { key: "tidemill-deaths", value: None };
        let headers = Vec::from_iter(if matches!(kind, Kind::Marked) { Some(copied) } else { given });
        builder.append_as(Provenance::Client, timestamp, key.as_deref(), value.as_deref(), &headers).unwrap();
    }
    if matches!(kind, Kind::Compacted) {
        builder.append(NOW, None, Some(b"removed"), &[]).unwrap();
    }
    let plain = BatchOptions::default();
    let options = match kind {
        Kind::Idempotent => BatchOptions { producer: Some(PRODUCER), ..plain },
        Kind::OtherEpoch => BatchOptions { leader_epoch: 3, ..plain },
        Kind::Compressed => BatchOptions { compression: Compression::Lz4, ..plain },
        Kind::Transactional => BatchOptions { producer: Some(PRODUCER), transactional: true, ..plain },
        Kind::AppendTime => BatchOptions { append_time: Some(NOW), ..plain },
        _ => plain,
    };
    let mut bytes = builder.finish_with(&options).unwrap();
    if matches!(kind, Kind::Compacted) {
        let keep = |_: &BatchHeader, record: &Record| record.value.as_deref() != Some(b"removed");
        if let Compacted::Batch { bytes: rest, .. } =
            Compactor::default().compact(&bytes, base, NOW, &Limits::DEFAULT, keep).unwrap()
        {
            bytes = rest;
        }
    }
    log.push((base, bytes));
}

fn singles(count: i64, value_bytes: usize) -> Log {
    let mut log = Log::new();
    (0..count).for_each(|n| append(&mut log, Kind::Idempotent, &[content(NOW + n, value_bytes)]));
    log
}

fn header(bytes: &Bytes) -> BatchHeader {
    BatchHeader::parse(bytes).unwrap()
}

fn merged(log: &Log) -> Log {
    let mut log = log.clone();
    Merger::default().merge(&mut log, |(base, bytes)| (*base, bytes));
    log
}

/// What a consumer gets: the records with their offsets, and their marks.
fn decoded(log: &[(Offset, Bytes)]) -> Vec<(i64, Provenance, Record)> {
    let mut all = Vec::new();
    for (base, bytes) in log {
        check_stored(bytes, &Limits::DEFAULT).unwrap();
        let mut records = records(bytes, &Limits::DEFAULT).unwrap();
        while let (provenance, Some(record)) = (records.next_provenance(), records.next()) {
            let record = record.unwrap();
            all.push((
                base.0 + i64::from(record.offset_delta),
                provenance,
                Record { offset_delta: 0, ..record },
            ));
        }
    }
    all
}

fn size(log: &Log) -> usize {
    log.iter().map(|(_, bytes)| bytes.len()).sum()
}

fn any_batch() -> impl Strategy<Value = (Kind, Vec<Content>)> {
    let kind = prop_oneof![6 => Just(Kind::Plain), 6 => Just(Kind::Idempotent), 1 => prop::sample::select(&APART[..])];
    let timestamp =
        prop_oneof![20 => NOW - 100..NOW + 100, 8 => NOW - (1 << 30)..NOW + (1 << 30), 1 => 0..i64::MAX / 2];
    let value_bytes = prop_oneof![8 => 0..130usize, 1 => 2_000..4_200usize];
    let content =
        (timestamp, option::of(vec(any::<u8>(), 0..4)), option::of(value_bytes), any::<Option<u8>>());
    (kind, prop_oneof![8 => vec(content.clone(), 1..3), 1 => vec(content, 15..24)])
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]
    #[test]
    fn both_forms_decode_alike(batches in vec(any_batch(), 0..80)) {
        let mut log = Log::new();
        for (kind, contents) in &batches {
            append(&mut log, *kind, contents);
        }
        let sent = merged(&log);
        prop_assert_eq!(decoded(&sent), decoded(&log));
        prop_assert!(size(&sent) <= size(&log));
        for batch in sent.iter().filter(|batch| !log.contains(batch)) {
            let header = header(&batch.1);
            let timestamps = decoded(std::slice::from_ref(batch)).into_iter().map(|found| found.2.timestamp);
            prop_assert_eq!(Some(header.max_timestamp), timestamps.max());
            prop_assert_eq!((header.producer_id, header.producer_epoch, header.base_sequence), (-1, -1, -1));
            prop_assert_eq!((header.attributes.0, header.last_offset_delta + 1), (0, header.count));
        }
    }
}

#[test]
fn single_records_become_batches_of_the_largest_size() {
    let log = singles(1_000, 207);
    let sent = merged(&log);
    assert_eq!(decoded(&sent), decoded(&log));
    assert_eq!((size(&log) / 1_000, size(&sent) / 1_000, sent.len()), (280, 220, 4));
    for (_, bytes) in &sent[..3] {
        assert!((MAX_MERGED_BYTES - 300..=MAX_MERGED_BYTES).contains(&bytes.len()));
    }
}

#[test]
fn a_batch_that_is_not_plain_stays_as_it_is_between_merged_ones() {
    let large = (Kind::Plain, content(NOW, SMALL_BATCH_BYTES));
    let distant = (Kind::Plain, content(NOW + (1 << 31), 5));
    for (kind, odd) in APART.map(|kind| (kind, content(NOW, 500))).into_iter().chain([large, distant]) {
        let mut log = singles(3, 5);
        append(&mut log, kind, &[odd]);
        let after = if matches!(kind, Kind::AfterGap) { kind } else { Kind::Plain };
        append(&mut log, after, &[content(NOW - 9, 5)]);
        append(&mut log, Kind::Plain, &[content(NOW - 900, 5)]);
        let sent = merged(&log);
        assert_eq!((sent.len(), sent.get(1)), (3, Some(&log[3])), "{kind:?}");
        assert_eq!(decoded(&sent), decoded(&log), "{kind:?}");
    }
}

#[test]
fn batches_stay_apart_if_their_deltas_would_outgrow_the_headers() {
    let mut log = Log::new();
    for timestamp in [NOW, NOW + (1 << 30)] {
        append(&mut log, Kind::Plain, &vec![content(timestamp, 5); 20]);
    }
    assert_eq!(merged(&log), log);
}

#[test]
fn no_flipped_bit_gets_a_fresh_checksum() {
    let log = singles(5, 20);
    // The reader replaces the base offset, which is the first eight bytes.
    for (at, bit) in (8..log[2].1.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
        let mut flipped = log[2].1.to_vec();
        flipped[at] ^= 1 << bit;
        let mut damaged = log.clone();
        damaged[2].1 = flipped.into();
        let sent = merged(&damaged);
        assert_eq!((sent.len(), &sent[1]), (3, &damaged[2]), "bit {bit} of byte {at}");
        assert_eq!(decoded(&sent[..1]), decoded(&log[..2]));
        assert_eq!(decoded(&sent[2..]), decoded(&log[3..]));
    }
}
