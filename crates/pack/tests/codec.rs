//! Whatever is packed comes back byte for byte, and damage is noticed.

#![allow(clippy::unwrap_used, reason = "a test: a failure is a panic")]

use bytes::Bytes;
use proptest::{collection::vec, prelude::*};
use tidemill_pack::{Merged, Packed, Packer, entries_of, testing::Log, unpack, within};
use tidemill_record::{BatchBuilder, Compression, HeaderRef, Limits, ProducerFields, check_stored, records};
use tidemill_types::{
    Entry, EntryId, EntryRun, LedgerId, PackedRun, RunItem, RunPiece,
    block::{Block, BlockContents},
    entry::crc32c,
};

const LEDGER: LedgerId = LedgerId(7);

/// Packs as a cluster at the current feature level does.
fn pack(entries: &[Entry]) -> Vec<Packed> {
    let mut packer = Packer::default();
    packer.allow_series();
    pack_with(packer, entries)
}

fn pack_with(mut packer: Packer, entries: &[Entry]) -> Vec<Packed> {
    let mut out = Vec::new();
    for entry in entries {
        packer.push(entry.clone(), &mut out);
    }
    packer.flush(&mut out);
    out
}

fn restore(stored: &[Packed]) -> Vec<Entry> {
    let one = |item: &Packed| match Packed::decode(item.bytes().clone()).unwrap() {
        Packed::Entry(entry) => vec![entry],
        Packed::Block(block) => unpack(&block).unwrap().to_entries(),
    };
    stored.iter().flat_map(one).collect()
}

fn blocks(stored: &[Packed]) -> Vec<Block> {
    stored
        .iter()
        .filter_map(|item| if let Packed::Block(b) = item { Some(b.clone()) } else { None })
        .collect()
}

fn single_records(count: usize, value_bytes: usize) -> Vec<Entry> {
    let mut log = Log::new(LEDGER);
    (0..count).map(|n| log.record(format!("{n:0value_bytes$}").as_bytes())).collect()
}

fn compressed_records(count: usize) -> Vec<Entry> {
    let mut log = Log::new(LEDGER);
    (0..count).map(|n| log.compressed_record(format!("{n:010}").as_bytes())).collect()
}

fn batch(compression: Compression, headers: &[HeaderRef<'_>]) -> Bytes {
    let mut builder = BatchBuilder::new(Limits::DEFAULT);
    builder.append(5, None, Some(&[7; 500]), headers).unwrap();
    builder.finish(compression, None).unwrap()
}

/// A batch after `change`, with a fitting length and checksum.
fn changed(batch: &Bytes, change: impl FnOnce(&mut Vec<u8>)) -> Bytes {
    let mut bytes = batch.to_vec();
    change(&mut bytes);
    let length = u32::try_from(bytes.len() - 12).unwrap();
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    let crc = crc32c(&[&bytes[21..]]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes.into()
}

#[test]
fn a_record_of_200_bytes_takes_225() {
    let entries = single_records(3_000, 200);
    let stored = pack(&entries);
    assert_eq!(restore(&stored), entries);
    assert_eq!(entries[0].bytes().len(), 384);
    assert_eq!(stored.iter().map(|item| item.bytes().len()).sum::<usize>().div_ceil(3_000), 225);
}

#[test]
fn a_block_is_one_valid_batch() {
    let mut offset = 0;
    for block in blocks(&pack(&single_records(700, 200))) {
        let merged = Merged::of(&block).unwrap();
        assert_eq!(merged.base_offset.0, offset);
        assert_eq!(check_stored(&merged.batch, &Limits::DEFAULT).unwrap().producer(), None);
        for record in records(&merged.batch, &Limits::DEFAULT).unwrap() {
            assert_eq!(record.unwrap().value.unwrap(), format!("{offset:0200}"));
            offset += 1;
        }
        assert_eq!(merged.next_offset.0, offset);
    }
    assert_eq!(offset, 700);
}

#[test]
fn a_series_has_the_written_batches_and_two_bytes_for_each() {
    let entries = compressed_records(2_000);
    let stored = pack(&entries);
    assert_eq!(restore(&stored), entries);
    let (mut offset, mut bytes) = (0, Vec::new());
    for block in blocks(&stored) {
        let merged = Merged::of(&block).unwrap();
        assert_eq!(merged.base_offset.0, offset);
        assert!(
            block.contents().is_series && block.table().len() < 40 + 2 * block.contents().entries as usize
        );
        offset = merged.next_offset.0;
        bytes.extend_from_slice(&merged.batch);
    }
    assert_eq!((offset, stored.len()), (2_000, bytes.len().div_ceil(64 << 10)));
    assert_eq!(bytes, entries.iter().map(Entry::body).collect::<Vec<_>>().concat());
}

#[test]
fn a_series_takes_neither_transactions_nor_plain_batches() {
    let (plain, lz4) = (batch(Compression::None, &[]), batch(Compression::Lz4, &[]));
    let odd = [
        vec![plain.clone()],
        vec![lz4.clone(), plain],
        vec![changed(&lz4, |b| b[22] |= 0x10)],
        vec![changed(&lz4, |b| b[22] |= 0x20)],
        // It claims more offsets than it has records.
        vec![changed(&lz4, |b| b[26] += 1)],
        vec![changed(&lz4, |b| b.resize(4 << 10, 0))],
    ];
    let (one, many) = (vec![lz4.clone()], vec![lz4; 50]);
    for odd in odd {
        let mut log = Log::new(LEDGER);
        let entries = [&one, &many, &odd, &one, &one].map(|batches| log.batches(batches, 0));
        let stored = pack(&entries);
        assert_eq!((stored.len(), blocks(&stored).len()), (3, 2));
        assert_eq!(restore(&stored), entries);
    }
}

#[test]
fn an_entry_that_cannot_be_restored_stays_and_costs_its_neighbours_nothing() {
    let plain = batch(Compression::None, &[]);
    let odd = [
        batch(Compression::Zstd, &[]),
        changed(&plain, |b| b[22] |= 0x10),
        // The largest timestamp is not that of the record.
        changed(&plain, |b| b[42] += 1),
        // The timestamp delta is padded, which makes the record one byte longer.
        changed(&plain, |b| {
            b[61] += 2;
            b.insert(64, 0x80);
        }),
    ];
    for odd in odd {
        let mut log = Log::new(LEDGER);
        let entries = [&plain, &plain, &odd, &plain, &plain].map(|b| log.batches(std::slice::from_ref(b), 0));
        let stored = pack(&entries);
        assert_eq!((stored.len(), blocks(&stored).len()), (3, 2));
        assert_eq!(restore(&stored), entries);
    }
}

#[test]
fn a_block_tells_whether_brokers_must_see_its_batches() {
    for (key, is_marked) in [("trace", false), ("tidemill-ttl-ms", false), ("tidemill-redrive-to", true)] {
        let mut log = Log::new(LEDGER);
        let with_header = batch(Compression::None, &[HeaderRef { key, value: Some(b"1") }]);
        let entries = [log.batches(&[with_header], 0), log.batches(&[batch(Compression::None, &[])], 0)];
        assert_eq!(blocks(&pack(&entries))[0].contents().has_broker_headers, is_marked, "{key}");
    }
}

#[test]
fn every_flipped_bit_is_noticed() {
    for entries in [single_records(5, 10), compressed_records(5)] {
        let block = blocks(&pack(&entries)).remove(0);
        for bit in 0..8 * block.bytes().len() {
            let mut bytes = block.bytes().to_vec();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Packed::decode(bytes.into()), None, "bit {bit}");
        }
    }
}

#[test]
fn damage_under_a_valid_checksum_never_gives_other_entries() {
    for entries in [single_records(9, 10), compressed_records(5)] {
        let block = blocks(&pack(&entries)).remove(0);
        let all = [block.table(), &block.batch()].concat();
        for bit in 0..8 * all.len() {
            let mut bytes = all.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let (table, batch) = bytes.split_at(block.table().len());
            let restored = unpack(&Block::encode(*block.contents(), table, batch).unwrap());
            assert!(restored.is_none_or(|run| run.to_entries() == entries), "bit {bit}");
        }
        let moved = BlockContents { first: EntryId(1), ..*block.contents() };
        assert!(unpack(&Block::encode(moved, block.table(), &block.batch()).unwrap()).is_none());
    }
}

#[test]
fn a_run_never_has_an_entry_outside_its_range() {
    let entries = single_records(700, 200);
    let stored = pack(&entries);
    let second = stored[1].span().1;
    let pieces = |from: usize| stored[from..].iter().map(|item| RunPiece::from(item.bytes().clone()));
    assert!(EntryRun::verify(LEDGER, EntryId(0), EntryId(699), pieces(0)).is_empty());
    assert!(PackedRun::verify(LEDGER, EntryId(1), EntryId(699), pieces(0)).is_empty());
    assert_eq!(PackedRun::verify(LEDGER, EntryId(0), second, pieces(0)).end(), Some(second));

    let read = |first, last| PackedRun::verify_overlapping(LEDGER, EntryId(first), EntryId(last), pieces(0));
    let cut = |first, last| within(read(first, last), LEDGER, EntryId(first), EntryId(last));
    assert!(cut(0, 699).iter().all(|item| matches!(item, RunItem::Block(_))));
    assert_eq!(
        [cut(0, 699).end(), cut(0, 400).end(), cut(9, 699).end()],
        [EntryId(700), second, second].map(Some)
    );
    assert_eq!(cut(9, 12).into_entries().unwrap().to_entries(), entries[9..=12]);
    assert_eq!(entries_of(read(9, 400), EntryId(9), EntryId(400), usize::MAX).to_entries(), entries[9..=400]);
    assert_eq!(entries_of(read(9, 400), EntryId(9), EntryId(400), 800).to_entries(), entries[9..11]);
    assert_eq!(entries_of(read(9, 400), EntryId(9), EntryId(400), 1).to_entries(), entries[9..10]);
}

/// Of 30 batches, about `compressed` are compressed.
fn any_batch(compressed: u8) -> impl Strategy<Value = Bytes> {
    let timestamp = prop_oneof![20 => 0..5_000_i64, 1 => -1..i64::MAX / 2];
    let value = prop_oneof![40 => vec(any::<u8>(), 0..40), 1 => vec(any::<u8>(), 3_000..4_200)];
    let record = (timestamp, proptest::option::of(value), any::<bool>());
    let producer = proptest::option::of((0..3_i64, 0..2_i16, prop_oneof![0..4, Just(i32::MAX)]));
    (vec(record, 1..4), producer, 0..30_u8).prop_map(move |(all, producer, draw)| {
        let mut builder = BatchBuilder::new(Limits::DEFAULT);
        for (timestamp, value, has_header) in all {
            let headers = Vec::from_iter(has_header.then_some(HeaderRef { key: "h", value: None }));
            builder.append(timestamp, None, value.as_deref(), &headers).unwrap();
        }
        let producer = producer.map(|(id, epoch, base_sequence)| ProducerFields { id, epoch, base_sequence });
        builder
            .finish(if draw < compressed { Compression::Lz4 } else { Compression::None }, producer)
            .unwrap()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn any_entries_come_back(
        written in prop_oneof![Just(1_u8), Just(15), Just(29)]
            .prop_flat_map(|compressed| vec((vec(any_batch(compressed), 1..3), 0..200_i64, 0..20), 0..60))
    ) {
        let mut logs = [Log::new(LEDGER), Log::new(LedgerId(8))];
        let entries: Vec<Entry> = written.iter().map(|(batches, unconfirmed, kind)| match kind {
            0 => logs[0].entry(b"another envelope", batches, *unconfirmed),
            1 => logs[1].batches(batches, *unconfirmed),
            _ => logs[0].batches(batches, *unconfirmed),
        }).collect();
        let at_level_19 = pack_with(Packer::default(), &entries);
        prop_assert!(blocks(&at_level_19).iter().all(|block| !block.contents().is_series));
        prop_assert_eq!(&restore(&at_level_19), &entries);
        let stored = pack(&entries);
        prop_assert!(stored.iter().map(|s| s.bytes().len()).sum::<usize>() <= entries.iter().map(|e| e.bytes().len()).sum());
        prop_assert_eq!(restore(&stored), entries);
    }
}
