use bytes::Bytes;
use proptest::prelude::*;
use tidemill_record::{
    BatchBuilder, BatchHeader, BatchOptions, Compacted, Compactor, Limits, ProducerFields, check_stored,
    control::{Marker, MarkerKind, marker_batch},
};

use super::*;

const SIZES: Sizes = Sizes { shared: 200, max: 1_000 };
/// The offsets that one entry covers at most.
const SPAN: i64 = (1 << 31) - 1;

fn parsed(bytes: Bytes) -> Batch {
    Batch { header: BatchHeader::parse(&bytes).unwrap(), bytes }
}

/// A batch of leader epoch 3. Each record takes 8 bytes, and the header 61.
fn built(base: i64, records: usize, transactional: bool) -> Batch {
    let mut builder = BatchBuilder::new(Limits::DEFAULT);
    for _ in 0..records {
        builder.append(5, None, Some(b"v"), &[]).unwrap();
    }
    let producer = Some(ProducerFields { id: 7, epoch: 0, base_sequence: 0 });
    let options = BatchOptions {
        base_offset: Offset(base),
        leader_epoch: 3,
        producer,
        transactional,
        ..Default::default()
    };
    parsed(builder.finish_with(&options).unwrap())
}

fn batch(base: i64, records: usize) -> Batch {
    built(base, records, false)
}

fn pieces(from: i64, batches: Vec<Batch>, to: i64) -> Result<Vec<Piece>, MirrorError> {
    let (expected_offset, next_offset) = (Offset(from), Offset(to));
    split(MirroredAppend { expected_offset, batches, next_offset, source_epoch: Some(4) }, SIZES)
}

/// The range, the number of batches and the source epoch of each piece.
fn shapes(from: i64, batches: Vec<Batch>, to: i64) -> Vec<(i64, i64, usize, Option<i32>)> {
    let shape = |p: &Piece| (p.base.0, p.end.0, p.batches.len(), p.source_epoch);
    pieces(from, batches, to).unwrap().iter().map(shape).collect()
}

fn refused_at(from: i64, batches: Vec<Batch>, to: i64) -> i64 {
    match pieces(from, batches, to) {
        Err(MirrorError::Unsupported { offset, .. }) => offset.0,
        other => panic!("{other:?}"),
    }
}

#[test]
fn batches_keep_their_bytes_except_for_the_transactional_bit() {
    let marker = Marker { kind: MarkerKind::Commit, coordinator_epoch: 0 };
    let marker = parsed(marker_batch(marker, 7, 0, 5, Offset(14), 4).unwrap());
    let found = pieces(9, vec![batch(10, 2), built(12, 2, true), marker], 15).unwrap();
    let [piece] = found.as_slice() else { panic!("{found:?}") };
    assert_eq!((piece.base, piece.end, piece.source_epoch), (Offset(9), Offset(15), Some(4)));
    assert_eq!(piece.batches, [batch(10, 2), batch(12, 2)]);
}

#[test]
fn records_before_the_range_are_removed() {
    let found = pieces(12, vec![batch(7, 3), batch(10, 3)], 13).unwrap();
    let [kept] = found[0].batches.as_slice() else { panic!("{found:?}") };
    let header = check_stored(&kept.bytes, &Limits::DEFAULT).unwrap();
    assert_eq!((header.base_offset, header.next_offset(), header.count), (Offset(12), Offset(13), 1));
    // The source has compacted the rest of this batch away.
    let first =
        Compactor::default().compact(&batch(10, 3).bytes, Offset(10), 0, &Limits::DEFAULT, |_, record| {
            record.offset_delta == 0
        });
    let Ok(Compacted::Batch { bytes, .. }) = first else { panic!("{first:?}") };
    assert_eq!(shapes(11, vec![parsed(bytes)], 13), [(11, 13, 0, Some(4))]);
}

#[test]
fn a_full_entry_ends_with_its_last_batch_and_that_batchs_epoch() {
    let batches = vec![batch(0, 1), batch(2, 1), batch(4, 1), batch(10, 50)];
    assert_eq!(shapes(0, batches, 61), [(0, 3, 2, Some(3)), (3, 5, 1, Some(3)), (5, 61, 1, Some(4))]);
    assert!(shapes(5, Vec::new(), 5).is_empty());
}

#[test]
fn a_long_gap_is_split() {
    assert_eq!(shapes(0, Vec::new(), SPAN), [(0, SPAN, 0, Some(4))]);
    assert_eq!(shapes(0, Vec::new(), SPAN + 1), [(0, SPAN, 0, None), (SPAN, SPAN + 1, 0, Some(4))]);
    assert_eq!(
        shapes(0, vec![batch(0, 1), batch(SPAN, 2)], SPAN + 2),
        [(0, 1, 1, Some(3)), (1, SPAN, 0, None), (SPAN, SPAN + 2, 1, Some(4))]
    );
}

#[test]
fn impossible_input_is_refused_with_its_offset() {
    let mut damaged = batch(3, 1).bytes.to_vec();
    damaged[65] ^= 1;
    assert_eq!(refused_at(0, vec![batch(0, 1), parsed(damaged.into())], 4), 3);
    assert_eq!(refused_at(0, vec![batch(2, 200)], 202), 2, "larger than an entry");
    assert_eq!(refused_at(0, vec![batch(0, 3), batch(2, 1)], 3), 2, "overlapping");
    assert_eq!(refused_at(0, vec![batch(1, 3)], 3), 1, "beyond the range");
    assert_eq!(refused_at(5, Vec::new(), 4), 4);
    assert_eq!(refused_at(0, Vec::new(), 1 << 50), 1 << 50);
    assert!(Piece::skipped(Offset(0), Offset(i64::MAX)).is_err());
}

proptest! {
    #[test]
    fn pieces_cover_the_range_and_hold_every_batch(
        from in 0..100i64,
        steps in proptest::collection::vec((prop_oneof![0..3i64, SPAN - 3..SPAN + 3, 0..3 * SPAN], 1..20usize), 0..8),
        trailing in prop_oneof![0..3i64, 0..3 * SPAN],
    ) {
        let (mut batches, mut end) = (Vec::new(), from);
        for (gap, records) in steps {
            let next = batch(end + gap, records);
            end = next.header.next_offset().0;
            batches.push(next);
        }
        let found = pieces(from, batches.clone(), end + trailing).unwrap();
        let mut at = Offset(from);
        for piece in &found {
            prop_assert_eq!(piece.base, at);
            prop_assert!((1..=SPAN).contains(&(piece.end.0 - piece.base.0)));
            let is_inside = |b: &Batch| piece.base <= b.header.base_offset && b.header.next_offset() <= piece.end;
            prop_assert!(piece.batches.iter().all(is_inside));
            at = piece.end;
        }
        prop_assert_eq!(at, Offset(end + trailing));
        prop_assert_eq!(found.into_iter().flat_map(|piece| piece.batches).collect::<Vec<_>>(), batches);
    }
}
