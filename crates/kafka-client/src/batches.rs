//! Picks the committed batches out of one partition's part of a fetch response.

use std::collections::BTreeSet;

use bytes::Bytes;
use tidemill_kafka_wire::{RecordBatch, messages::FetchedPartition};
use tidemill_record::{
    Batch, BatchError, BatchHeader, HEADER_BYTES, Limits, check_stored,
    control::{self, ControlRecord, Marker, MarkerKind},
};
use tidemill_types::Offset;

use super::readable::{self, LIMITS};

/// Once this much of one partition is decompressed, the rest is left to the next fetch, so that other work gets a turn.
const MAX_CHECKED_BYTES: usize = 64 << 20;
/// A marker has a few bytes, even if it is compressed.
const MARKER_LIMITS: Limits = Limits { inflated: 64 << 10, ..LIMITS };

/// What a response adds to a log.
#[derive(Debug, PartialEq, Eq)]
pub struct Selected {
    /// The committed batches with records. The first may start before the log's end.
    pub batches: Vec<Batch>,
    /// The log's new end, also after batches that were dropped.
    pub next: Offset,
    /// The leader epoch of the last batch, even if that was dropped.
    pub epoch: Option<i32>,
    /// The first batch's timestamp, unless offsets are missing before it or in it.
    pub first_timestamp_ms: Option<i64>,
    /// Where offsets without a record may begin, as after compaction, if there are any before `next`.
    pub first_gap: Option<Offset>,
}

/// The batch at the log's end cannot be stored.
#[derive(Debug, PartialEq, Eq)]
pub struct Unsupported {
    /// Its first offset.
    pub offset: i64,
    /// The offset after it, as far as that is known.
    pub next: Offset,
    /// What is wrong with it.
    pub why: String,
}

impl Unsupported {
    /// The batch's own offsets may be damaged, so the log's end, the batch after it and the high watermark limit them.
    fn new(end: Offset, fetched: &FetchedPartition, wire: &RecordBatch, why: String) -> Self {
        let offset = Some(wire.base_offset)
            .filter(|base| (end.0..fetched.high_watermark).contains(base))
            .unwrap_or(end.0);
        let head = framed(wire, HEADER_BYTES).and_then(|head| BatchHeader::parse(&head).ok());
        let last = head.map_or(offset, |head| wire.base_offset.saturating_add(head.last_offset_delta.into()));
        let later = fetched.records.0.iter().map(|batch| batch.base_offset).filter(|base| *base > offset);
        let limit = later.fold(fetched.high_watermark, i64::min);
        Self { offset, next: Offset(last.saturating_add(1).min(limit).max(offset + 1)), why }
    }
}

/// Why a mirror would stop at this batch, unless its transaction was aborted.
#[must_use]
pub fn why_uncopyable(wire: &RecordBatch, is_compacted: bool) -> Option<String> {
    match open(wire, None, &mut Aborts::default()) {
        Ok((batch, true)) => readable::check(&batch, is_compacted).err(),
        other => other.err(),
    }
}

/// Returns what follows `end`, up to the first batch that cannot be stored. `None` means that there is nothing.
pub fn select(end: Offset, fetched: &FetchedPartition) -> Result<Option<Selected>, Unsupported> {
    select_checked(end, fetched, &|_| Ok(0))
}

/// [`select`], which also refuses a batch that consumers or compaction could not process.
pub fn select_readable(
    end: Offset,
    fetched: &FetchedPartition,
    is_compacted: bool,
) -> Result<Option<Selected>, Unsupported> {
    select_checked(end, fetched, &|batch| readable::check(batch, is_compacted))
}

/// `check` gets each batch that would be kept, and returns how many bytes it has read.
fn select_checked(
    end: Offset,
    fetched: &FetchedPartition,
    check: &dyn Fn(&Batch) -> Result<usize, String>,
) -> Result<Option<Selected>, Unsupported> {
    let mut checked_bytes = 0;
    let mut aborts = Aborts::of(fetched);
    let mut selected: Option<Selected> = None;
    for wire in &fetched.records.0 {
        let position = selected.as_ref().map(|selected| selected.next);
        let (batch, is_kept) = match open(wire, position, &mut aborts) {
            Ok(opened) => opened,
            // The next fetch starts at this batch.
            Err(_) if selected.is_some() => break,
            Err(why) => return Err(Unsupported::new(end, fetched, wire, why)),
        };
        let header = batch.header;
        // No checksum covers the base offset, and the outcome of a transaction is known only below the last stable offset.
        let is_open = header.attributes.is_transactional()
            && (0..=header.base_offset.0).contains(&fetched.last_stable_offset);
        if is_open || header.next_offset().0 > fetched.high_watermark {
            break;
        }
        if header.next_offset() <= end {
            continue;
        }
        if is_kept {
            match check(&batch) {
                Ok(bytes) => checked_bytes += bytes,
                Err(_) if selected.is_some() => break,
                Err(why) => return Err(Unsupported::new(end, fetched, wire, why)),
            }
        }
        let is_whole =
            header.base_offset <= position.unwrap_or(end) && header.count > header.last_offset_delta;
        let selected = selected.get_or_insert_with(|| Selected {
            batches: Vec::new(),
            next: end,
            epoch: None,
            first_timestamp_ms: Some(header.max_timestamp).filter(|ms| is_whole && *ms > 0),
            first_gap: None,
        });
        selected.first_gap = selected.first_gap.or((!is_whole).then_some(selected.next));
        selected.next = header.next_offset();
        selected.epoch = Some(header.leader_epoch).filter(|epoch| *epoch >= 0);
        selected.batches.extend(is_kept.then_some(batch));
        if checked_bytes >= MAX_CHECKED_BYTES {
            break;
        }
    }
    Ok(selected)
}

/// The batch as it is stored, with at most `max` bytes after its prefix.
fn framed(wire: &RecordBatch, max: usize) -> Option<Bytes> {
    let length = i32::try_from(wire.rest.len() + 4).ok().filter(|_| !wire.rest.is_empty())?;
    let prefix = (wire.base_offset.to_be_bytes(), length.to_be_bytes(), wire.leader_epoch.to_be_bytes());
    let rest = &wire.rest[..wire.rest.len().min(max)];
    Some([&prefix.0[..], &prefix.1[..], &prefix.2[..], rest].concat().into())
}

/// Checks a batch that follows `position`, and returns whether it has committed records. The batch is a copy, because the
/// log's cache would otherwise keep the whole response in memory.
fn open(wire: &RecordBatch, position: Option<Offset>, aborts: &mut Aborts) -> Result<(Batch, bool), String> {
    let bytes = framed(wire, usize::MAX).ok_or("its length is invalid")?;
    let header = check_stored(&bytes, &LIMITS).map_err(|error| match error {
        BatchError::Magic { found: found @ (0 | 1) } => {
            format!("it has message format {found}, and only format 2 can be stored")
        }
        other => other.to_string(),
    })?;
    if position.is_some_and(|position| header.base_offset < position) {
        return Err("it overlaps the batch before it".to_owned());
    }
    let batch = Batch { header, bytes };
    let is_aborted = aborts.pass(&batch).map_err(|error| error.to_string())?;
    Ok((batch, !is_aborted && !header.attributes.is_control() && header.count > 0))
}

/// The aborted transactions that a response lists. Each lasts from its first offset to its producer's next abort marker.
#[derive(Default)]
struct Aborts {
    /// First offsets and producers, the latest first.
    upcoming: Vec<(i64, i64)>,
    producers: BTreeSet<i64>,
}

impl Aborts {
    fn of(fetched: &FetchedPartition) -> Self {
        let mut upcoming: Vec<_> =
            fetched.aborted.iter().flatten().map(|t| (t.first_offset, t.producer_id)).collect();
        upcoming.sort_unstable_by(|a, b| b.cmp(a));
        Self { upcoming, producers: BTreeSet::new() }
    }

    /// Takes the next batch, and returns whether it is aborted.
    fn pass(&mut self, batch: &Batch) -> Result<bool, BatchError> {
        let header = &batch.header;
        while let Some((_, producer)) = self.upcoming.pop_if(|(first, _)| *first <= header.last_offset().0) {
            self.producers.insert(producer);
        }
        if !self.producers.contains(&header.producer_id) {
            return Ok(false);
        }
        // Compaction leaves a marker's batch without its record.
        if header.attributes.is_control() && header.count > 0 {
            let record = control::parse(&batch.bytes, &MARKER_LIMITS)?;
            if matches!(record, ControlRecord::EndOfTransaction(Marker { kind: MarkerKind::Abort, .. })) {
                self.producers.remove(&header.producer_id);
            }
        }
        Ok(header.attributes.is_transactional())
    }
}
