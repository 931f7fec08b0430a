//! Validates a source's batches and divides a range of offsets into entries. Pure.

use bytes::BytesMut;
use tidemill_record::{Batch, BatchError, Compacted, Compactor, Limits, check_stored, clear_transactional};
use tidemill_types::Offset;

use super::{MirrorError, MirroredAppend};
use crate::envelope::MAX_RECORDS;

/// The offsets that one entry covers at most.
const MAX_ENTRY_SPAN: i64 = MAX_RECORDS as i64;
/// The offsets that one append covers at most. It limits a gap to about 8,000 entries, and is 16 times what a forced close
/// skips at a Tidemill source.
const MAX_APPEND_SPAN: i64 = 1 << 44;
/// The highest offset that a mirror accepts. It leaves room for all writes after a promotion.
const MAX_OFFSET: Offset = Offset(1 << 62);

/// The sizes of entries, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sizes {
    /// Batches share an entry up to this size.
    pub(crate) shared: usize,
    /// The largest batch.
    pub(crate) max: usize,
}

/// The content of one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Piece {
    pub(crate) base: Offset,
    pub(crate) end: Offset,
    pub(crate) batches: Vec<Batch>,
    pub(crate) bytes: usize,
    /// The source's leader epoch just before `end`.
    pub(crate) source_epoch: Option<i32>,
}

impl Piece {
    fn at(offset: Offset) -> Self {
        Self { base: offset, end: offset, batches: Vec::new(), bytes: 0, source_epoch: None }
    }

    /// Any number of offsets without records, or `None` if the range is empty. It has no source epoch, because the last known
    /// one may have ended within the range.
    pub(crate) fn skipped(from: Offset, to: Offset) -> Result<Option<Self>, MirrorError> {
        check_range(from, to)?;
        Ok((from < to).then(|| Self { end: to, ..Self::at(from) }))
    }

    fn push(&mut self, batch: Batch) {
        self.end = batch.header.next_offset();
        self.bytes += batch.bytes.len();
        self.source_epoch = Some(batch.header.leader_epoch).filter(|epoch| *epoch >= 0);
        self.batches.push(batch);
    }

    /// Moves it to `done`, and begins the next one.
    fn finish(&mut self, done: &mut Vec<Self>) {
        let next = Self::at(self.end);
        done.push(std::mem::replace(self, next));
    }

    /// Finishes pieces until the offsets from `start` to `end` fit into this one.
    fn make_room(&mut self, start: Offset, end: Offset, done: &mut Vec<Self>) {
        while end.0 - self.base.0 > MAX_ENTRY_SPAN {
            if self.batches.is_empty() {
                self.end = Offset(self.base.0 + MAX_ENTRY_SPAN).min(start);
            }
            self.finish(done);
        }
    }
}

fn unsupported(offset: Offset, why: impl std::fmt::Display) -> MirrorError {
    MirrorError::Unsupported { offset, why: why.to_string() }
}

fn check_range(from: Offset, to: Offset) -> Result<(), MirrorError> {
    if Offset(0) <= from && from <= to && to <= MAX_OFFSET {
        return Ok(());
    }
    Err(unsupported(to, format_args!("the next offset must be from {} to {MAX_OFFSET}", from.0.max(0))))
}

/// The entries of an append, in order. They cover its range without a hole, so there are none if that is empty.
pub(crate) fn split(append: MirroredAppend, sizes: Sizes) -> Result<Vec<Piece>, MirrorError> {
    let MirroredAppend { expected_offset: from, batches, next_offset: to, source_epoch } = append;
    check_range(from, to)?;
    if to.0 - from.0 > MAX_APPEND_SPAN {
        return Err(unsupported(to, format_args!("it is more than {MAX_APPEND_SPAN} offsets after {from}")));
    }
    let limits = Limits { batch: sizes.max, ..Limits::DEFAULT };
    let (mut done, mut piece) = (Vec::new(), Piece::at(from));
    for batch in batches {
        let offset = batch.header.base_offset;
        let Some(batch) = prepare(batch, from, &limits).map_err(|error| unsupported(offset, error))? else {
            continue;
        };
        let (start, end) = (batch.header.base_offset, batch.header.next_offset());
        if start < piece.end || end > to {
            let why = format!("its batch ends at {end} and does not lie between {} and {to}", piece.end);
            return Err(unsupported(offset, why));
        }
        if end.0 - start.0 > MAX_ENTRY_SPAN {
            return Err(unsupported(
                offset,
                format_args!("its batch has more than {MAX_ENTRY_SPAN} offsets"),
            ));
        }
        if piece.bytes > 0 && piece.bytes + batch.bytes.len() > sizes.shared.min(sizes.max) {
            piece.finish(&mut done);
        }
        piece.make_room(start, end, &mut done);
        piece.push(batch);
    }
    piece.make_room(to, to, &mut done);
    if to > piece.base {
        done.push(Piece { end: to, source_epoch: source_epoch.filter(|epoch| *epoch >= 0), ..piece });
    }
    Ok(done)
}

/// The batch as it is stored, or `None` if it has no record for consumers at or after `from`.
fn prepare(batch: Batch, from: Offset, limits: &Limits) -> Result<Option<Batch>, BatchError> {
    let mut bytes = batch.bytes;
    let header = check_stored(&bytes, limits)?;
    if header.attributes.is_control() || header.count == 0 || header.next_offset() <= from {
        return Ok(None);
    }
    let (is_trimmed, is_transactional) = (header.base_offset < from, header.attributes.is_transactional());
    if is_trimmed {
        match Compactor::default().trim(&bytes, from, limits)? {
            Compacted::Batch { bytes: rest, .. } => bytes = rest,
            Compacted::Empty => return Ok(None),
        }
    }
    if is_transactional {
        let mut copy = BytesMut::from(&bytes[..]);
        clear_transactional(&mut copy)?;
        bytes = copy.freeze();
    }
    // Compressing it again may have made it too large.
    let header =
        if is_trimmed { check_stored(&bytes, limits)? } else { tidemill_record::BatchHeader::parse(&bytes)? };
    Ok(Some(Batch { header, bytes }))
}
