//! A run in which blocks may stand for some of the entries.

use bytes::Bytes;

use super::{EntryRun, EntryView, RunCursor, RunPiece};
use crate::{
    EntryHeader, EntryId, LedgerId,
    block::{Block, BlockHeader},
};

/// Consecutive entries of one ledger, as entries and blocks with verified checksums.
#[derive(Clone, Debug, Default)]
pub struct PackedRun {
    pieces: Vec<RunPiece>,
    /// The number of entries, with those in blocks.
    len: usize,
    /// If this is false, there is no block.
    may_have_blocks: bool,
}

/// A part of a [`PackedRun`]. It keeps a whole buffer of the run alive.
#[derive(Clone, Debug)]
pub enum RunItem<'a> {
    /// An entry as its writer encoded it.
    Entry(EntryView<'a>),
    /// Several entries, packed.
    Block(Block),
}

impl RunItem<'_> {
    /// Its first entry.
    #[must_use]
    pub fn first(&self) -> EntryId {
        match self {
            Self::Entry(entry) => entry.header.entry,
            Self::Block(block) => block.contents().first,
        }
    }

    /// Its last entry.
    #[must_use]
    pub fn last(&self) -> EntryId {
        match self {
            Self::Entry(entry) => entry.header.entry,
            Self::Block(block) => block.contents().last(),
        }
    }

    /// Its encoded bytes.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        match self {
            Self::Entry(entry) => entry.bytes(),
            Self::Block(block) => block.bytes(),
        }
    }

    fn entries(&self) -> usize {
        match self {
            Self::Entry(_) => 1,
            Self::Block(block) => block.contents().entries as usize,
        }
    }
}

/// Which blocks a run takes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Blocks {
    None,
    /// Those that have only wanted entries.
    Within,
    /// Those that have a wanted entry.
    Overlapping,
}

/// Whether a run's checksums are computed.
#[derive(Clone, Copy)]
pub(super) enum Checksums {
    Verify,
    /// Only for an [`super::UnverifiedRun`].
    Skip,
}

impl PackedRun {
    /// As [`EntryRun::verify`], with blocks. The run ends before a block that has an entry outside `first..=last`, because such
    /// an entry may never have been acknowledged.
    #[must_use]
    pub fn verify(
        ledger: LedgerId,
        first: EntryId,
        last: EntryId,
        pieces: impl IntoIterator<Item = RunPiece>,
    ) -> Self {
        Self::take(ledger, first, last, Blocks::Within, Checksums::Verify, &mut pieces.into_iter())
    }

    /// As [`Self::verify`], but its first block may begin before `first`, and its last may end after `last`.
    #[must_use]
    pub fn verify_overlapping(
        ledger: LedgerId,
        first: EntryId,
        last: EntryId,
        pieces: impl IntoIterator<Item = RunPiece>,
    ) -> Self {
        Self::take(ledger, first, last, Blocks::Overlapping, Checksums::Verify, &mut pieces.into_iter())
    }

    pub(super) fn take(
        ledger: LedgerId,
        first: EntryId,
        last: EntryId,
        blocks: Blocks,
        checksums: Checksums,
        pieces: &mut dyn Iterator<Item = RunPiece>,
    ) -> Self {
        let mut run = Self::default();
        let mut next = first;
        for piece in pieces {
            let mut end = 0;
            let mut start = 0;
            while next <= last
                && let Some(rest) = piece.bytes.get(start..)
            {
                if let Ok(header) = EntryHeader::parse(rest)
                    && header.ledger == ledger
                    && header.entry == next
                    && match checksums {
                        Checksums::Verify => header.check_entry(rest).is_ok(),
                        Checksums::Skip => header.total_len() <= rest.len(),
                    }
                {
                    end = start + header.total_len();
                    next = EntryId(next.0.wrapping_add(1));
                    run.len += 1;
                } else if let Some(header) = BlockHeader::parse(rest)
                    && header.contents.contains(ledger, next)
                    && match blocks {
                        Blocks::None => false,
                        Blocks::Within => header.contents.first == next && header.contents.last() <= last,
                        Blocks::Overlapping => header.contents.first == next || run.is_empty(),
                    }
                    && match checksums {
                        Checksums::Verify => header.is_intact(rest),
                        Checksums::Skip => header.total_len() <= rest.len(),
                    }
                {
                    end = start + header.total_len();
                    next = header.contents.last().next();
                    run.len += header.contents.entries as usize;
                    run.may_have_blocks = true;
                } else {
                    break;
                }
                start = end.saturating_add(piece.gap as usize);
            }
            if end == 0 {
                break;
            }
            if end < piece.bytes.len() {
                // A slice would keep the rejected bytes alive, which `size` does not count.
                run.pieces.push(RunPiece { bytes: Bytes::copy_from_slice(&piece.bytes[..end]), ..piece });
                break;
            }
            run.pieces.push(piece);
        }
        run
    }

    /// `bytes` are `len` consecutive entries with correct checksums.
    pub(super) fn of_entries(bytes: Bytes, len: usize) -> Self {
        let pieces = if len == 0 { Vec::new() } else { vec![bytes.into()] };
        Self { pieces, len, may_have_blocks: false }
    }

    /// The number of entries, with those in blocks.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether it has no entry.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The bytes of its buffers.
    #[must_use]
    pub fn size(&self) -> usize {
        self.pieces.iter().map(|piece| piece.bytes.len()).sum()
    }

    /// The ID after its last entry, or `None` if it is empty.
    #[must_use]
    pub fn end(&self) -> Option<EntryId> {
        let first = self.iter().next()?.first();
        Some(EntryId(first.0.saturating_add_unsigned(self.len as u64)))
    }

    /// The item at `cursor` and the position after it, or `None` at the end.
    #[must_use]
    pub fn get(&self, cursor: RunCursor) -> Option<(RunItem<'_>, RunCursor)> {
        let (piece, start) = (self.pieces.get(cursor.piece)?, cursor.start);
        let rest = piece.bytes.get(start..)?;
        let (item, end) = if let Ok(header) = EntryHeader::parse(rest) {
            (RunItem::Entry(EntryView { header, piece: &piece.bytes, start }), start + header.total_len())
        } else {
            let header = BlockHeader::parse(rest)?;
            let end = start + header.total_len();
            (RunItem::Block(Block::verified(header, piece.bytes.slice(start..end))), end)
        };
        let next = if end < piece.bytes.len() {
            RunCursor { start: end + piece.gap as usize, ..cursor }
        } else {
            RunCursor { piece: cursor.piece + 1, start: 0 }
        };
        Some((item, next))
    }

    /// The items in order.
    pub fn iter(&self) -> impl Iterator<Item = RunItem<'_>> {
        self.iter_from(RunCursor::default())
    }

    fn iter_from(&self, mut cursor: RunCursor) -> impl Iterator<Item = RunItem<'_>> {
        std::iter::from_fn(move || {
            let (item, next) = self.get(cursor)?;
            cursor = next;
            Some(item)
        })
    }

    /// The items from `cursor` on, without the memory of the earlier ones.
    #[must_use]
    pub fn rest(&self, cursor: RunCursor) -> Self {
        let mut pieces = self.pieces.get(cursor.piece..).unwrap_or_default().to_vec();
        if let Some(first) = pieces.first_mut().filter(|_| cursor.start > 0) {
            first.bytes = Bytes::copy_from_slice(&first.bytes[cursor.start..]);
        }
        let len = self.iter_from(cursor).map(|item| item.entries()).sum();
        Self { pieces, len, may_have_blocks: self.may_have_blocks }
    }

    /// The same run as entries.
    ///
    /// # Errors
    /// The unchanged run, if it may have a block.
    pub fn into_entries(self) -> Result<EntryRun, Self> {
        if self.may_have_blocks { Err(self) } else { Ok(EntryRun(self)) }
    }

    /// The buffers, to send them on.
    #[must_use]
    pub fn into_pieces(self) -> Vec<RunPiece> {
        self.pieces
    }
}
