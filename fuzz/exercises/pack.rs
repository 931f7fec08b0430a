//! What is done with arbitrary bytes that claim to be a block or a run, or that describe entries to pack.

use bytes::Bytes;
use tidemill_pack::{
    Merged, Packed, Packer, entries_of,
    testing::{Log, START_MS},
    unpack, within,
};
use tidemill_record::{
    BatchBuilder, BatchHeader, Compression, HeaderRef, Limits, ProducerFields, check_stored,
};
use tidemill_types::{
    Entry, EntryHeader, EntryId, LedgerId, PackedRun, RunPiece,
    block::{self, Block, BlockHeader},
    entry::crc32c,
};

/// The ledger that runs are read from, and that entries are written to.
pub(crate) const LEDGER: LedgerId = LedgerId(7);
/// An entry with the smallest record takes about 20 times the bytes that it has in a block.
const MAX_GROWTH: usize = 32;

/// The first byte chooses what the others are. Returns how many entries came out of blocks.
pub(crate) fn exercise(data: &[u8]) -> usize {
    let Some((choice, data)) = data.split_first() else { return 0 };
    match choice % 3 {
        0 => block(data).max(block(&sealed(data, 0))),
        1 => run(data),
        _ => round_trip(&entries(data)),
    }
}

/// Fits the checksum of each block among `data`, which a fuzzer does not guess.
fn sealed(data: &[u8], gap: usize) -> Vec<u8> {
    const CRC_AT: usize = block::HEADER_LEN - 4;
    let (mut bytes, mut at) = (data.to_vec(), 0);
    while let Some(rest) = bytes.get_mut(at..) {
        if let Some(header) = BlockHeader::parse(rest)
            && let Some(block) = rest.get_mut(..header.total_len())
        {
            let crc = crc32c(&[&block[..CRC_AT], &block[block::HEADER_LEN..]]);
            block[CRC_AT..block::HEADER_LEN].copy_from_slice(&crc.to_be_bytes());
            at += block.len() + gap;
        } else if let Ok(header) = EntryHeader::parse(rest) {
            at += header.total_len() + gap;
        } else {
            break;
        }
    }
    bytes
}

fn block(data: &[u8]) -> usize {
    let Some(block) = Block::decode(Bytes::copy_from_slice(data)) else { return 0 };
    assert_eq!(Block::encode(*block.contents(), block.table(), &block.batch()).as_ref(), Some(&block));
    open(&block)
}

/// A block gives exactly the intact entries that it claims, or none.
fn open(block: &Block) -> usize {
    assert!(Merged::of(block).is_none_or(|merged| merged.batch == block.batch()));
    let Some(entries) = unpack(block) else { return 0 };
    let contents = block.contents();
    assert_eq!(entries.len(), contents.entries as usize);
    assert!(entries.size() <= MAX_GROWTH * block.bytes().len());
    for (entry, id) in entries.to_entries().into_iter().zip(contents.first.0..) {
        assert_eq!((entry.header().ledger, entry.header().entry), (contents.ledger, EntryId(id)));
        assert_eq!(Entry::decode(entry.bytes().clone()), Ok(entry));
    }
    entries.len()
}

/// Three bytes give the gap between two items, the first entry, and how many more are wanted. No other entry may reach a reader.
fn run(data: &[u8]) -> usize {
    let Some((&[gap, first, more], data)) = data.split_first_chunk() else { return 0 };
    let (first, last) = (EntryId(first.into()), EntryId(i64::from(first) + i64::from(more)));
    let piece = || [RunPiece { bytes: sealed(data, gap.into()).into(), gap: gap.into() }];
    let overlapping = PackedRun::verify_overlapping(LEDGER, first, last, piece());
    let cut = within(overlapping.clone(), LEDGER, first, last);
    for run in [&PackedRun::verify(LEDGER, first, last, piece()), &cut] {
        let mut next = first;
        for item in run.iter() {
            assert!(item.first() == next && item.last() <= last);
            assert!(Packed::decode(Bytes::copy_from_slice(item.bytes())).is_some());
            next = item.last().next();
        }
        assert_eq!(run.end(), (next > first).then_some(next));
    }
    let ids = entries_of(overlapping.clone(), first, last, usize::MAX);
    let ids: Vec<i64> = ids.iter().map(|entry| entry.header().entry.0).collect();
    assert!(ids.iter().copied().eq((first.0..=last.0).take(ids.len())), "{ids:?}");
    let opened = |item| if let Packed::Block(block) = Packed::from(item) { open(&block) } else { 0 };
    overlapping.iter().map(opened).sum()
}

/// Each batch is described by its flags, a number, the length of its text, and the text.
fn entries(mut data: &[u8]) -> Vec<Entry> {
    let (mut log, mut entries, mut batches) = (Log::new(LEDGER), Vec::new(), Vec::new());
    while let Some((&[flags, number, len], rest)) = data.split_first_chunk() {
        let (text, rest) = rest.split_at(rest.len().min(len.into()));
        data = rest;
        let unconfirmed = i64::from(flags >> 6);
        match flags & 7 {
            0 => entries.push(log.entry(text, &[], unconfirmed)),
            1 => entries.extend(verbatim(text).map(|batch| log.batches(&[batch], unconfirmed))),
            kind => {
                let id = i64::from(flags >> 3 & 3);
                let producer =
                    (id > 0).then(|| ProducerFields { id, epoch: 0, base_sequence: number.into() });
                let compression = if kind == 2 { Compression::Snappy } else { Compression::None };
                batches.extend(built(text, number, compression, producer));
                if flags & 32 == 0 {
                    entries.push(log.batches(&std::mem::take(&mut batches), unconfirmed));
                }
            }
        }
    }
    entries
}

/// A batch with choices that our builder never makes, such as padded numbers.
fn verbatim(text: &[u8]) -> Option<Bytes> {
    BatchHeader::parse(text).ok().filter(|header| header.count > 0)?;
    let mut batch = text.to_vec();
    let crc = crc32c(&[&batch[21..]]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    Some(batch.into())
}

/// A record for each part between commas. Its first byte moves its timestamp, and chooses its shape.
fn built(
    text: &[u8],
    number: u8,
    compression: Compression,
    producer: Option<ProducerFields>,
) -> Option<Bytes> {
    let mut builder = BatchBuilder::new(Limits::DEFAULT);
    for part in text.split(|byte| *byte == b',') {
        let shape = part.first().copied().unwrap_or_default();
        let timestamp = START_MS + (i64::from(shape.cast_signed()) << (number % 33));
        let headers = [HeaderRef { key: "name", value: (shape & 8 == 0).then_some(part) }];
        let (key, value) = ((shape & 1 == 0).then_some(part), (shape & 2 == 0).then_some(part));
        builder.append(timestamp, key, value, &headers[..usize::from(shape & 4 != 0)]).ok()?;
    }
    builder.finish(compression, producer).ok()
}

/// Whatever is packed comes back byte for byte, and a consumer can read each merged batch.
fn round_trip(entries: &[Entry]) -> usize {
    let (mut packer, mut stored) = (Packer::default(), Vec::new());
    packer.allow_series();
    for entry in entries {
        packer.push(entry.clone(), &mut stored);
    }
    packer.flush(&mut stored);
    let (mut restored, mut packed) = (Vec::new(), 0);
    for item in stored {
        assert_eq!(Packed::decode(item.bytes().clone()).as_ref(), Some(&item));
        match item {
            Packed::Entry(entry) => restored.push(entry),
            Packed::Block(block) => {
                if !block.contents().is_series {
                    assert_eq!(check_stored(&block.batch(), &Limits::DEFAULT).err(), None);
                }
                packed += open(&block);
                restored.extend(unpack(&block).iter().flat_map(tidemill_types::EntryRun::to_entries));
            }
        }
    }
    assert_eq!(restored, entries);
    packed
}
