//! Consecutive entries of one ledger that share a few large buffers, so that reading them allocates nothing per entry.

mod packed;
#[cfg(test)]
mod tests;
mod unverified;
mod writer;

use bytes::Bytes;

use self::packed::{Blocks, Checksums};
pub use self::{
    packed::{PackedRun, RunItem},
    unverified::UnverifiedRun,
    writer::RunWriter,
};
use crate::{Entry, EntryHeader, EntryId, LedgerId, entry::HEADER_LEN};

/// A buffer that starts and ends with an entry or a block. Nothing about it is verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunPiece {
    /// The encoded entries.
    pub bytes: Bytes,
    /// The number of bytes between two entries. They have no meaning.
    pub gap: u32,
}

impl From<Bytes> for RunPiece {
    /// Entries without gaps.
    fn from(bytes: Bytes) -> Self {
        Self { bytes, gap: 0 }
    }
}

/// Consecutive entries of one ledger, each with verified checksums.
#[derive(Clone, Debug, Default)]
pub struct EntryRun(PackedRun);

/// A position in an [`EntryRun`] or a [`PackedRun`]. The default is its first entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunCursor {
    piece: usize,
    start: usize,
}

/// An entry that is borrowed from an [`EntryRun`].
#[derive(Clone, Copy, Debug)]
pub struct EntryView<'a> {
    header: EntryHeader,
    piece: &'a Bytes,
    start: usize,
}

impl EntryRun {
    /// Takes the entries of `ledger` from `first` up to at most `last`. The run ends before the first bytes that are not the next
    /// entry with correct checksums, so it may be empty.
    #[must_use]
    pub fn verify(
        ledger: LedgerId,
        first: EntryId,
        last: EntryId,
        pieces: impl IntoIterator<Item = RunPiece>,
    ) -> Self {
        Self(PackedRun::take(ledger, first, last, Blocks::None, Checksums::Verify, &mut pieces.into_iter()))
    }

    /// The number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether it has no entry.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The bytes of its buffers.
    #[must_use]
    pub fn size(&self) -> usize {
        self.0.size()
    }

    /// The ID after its last entry, or `None` if it is empty.
    #[must_use]
    pub fn end(&self) -> Option<EntryId> {
        self.0.end()
    }

    /// The entry at `cursor` and the position after it, or `None` at the end.
    #[must_use]
    pub fn get(&self, cursor: RunCursor) -> Option<(EntryView<'_>, RunCursor)> {
        match self.0.get(cursor)? {
            (RunItem::Entry(entry), next) => Some((entry, next)),
            (RunItem::Block(_), _) => None,
        }
    }

    /// The entries in order.
    pub fn iter(&self) -> impl Iterator<Item = EntryView<'_>> {
        let mut cursor = RunCursor::default();
        std::iter::from_fn(move || {
            let (entry, next) = self.get(cursor)?;
            cursor = next;
            Some(entry)
        })
    }

    /// The entries as slices. Each of them keeps a whole buffer of the run alive.
    #[must_use]
    pub fn to_entries(&self) -> Vec<Entry> {
        self.iter().map(|entry| entry.to_entry()).collect()
    }

    /// The entries from `cursor` on, without the memory of the earlier ones.
    #[must_use]
    pub fn rest(&self, cursor: RunCursor) -> Self {
        Self(self.0.rest(cursor))
    }

    /// The buffers, to send them on.
    #[must_use]
    pub fn into_pieces(self) -> Vec<RunPiece> {
        self.0.into_pieces()
    }
}

impl From<EntryRun> for PackedRun {
    fn from(run: EntryRun) -> Self {
        run.0
    }
}

impl<'a> EntryView<'a> {
    /// The header.
    #[must_use]
    pub fn header(&self) -> &EntryHeader {
        &self.header
    }

    /// The envelope.
    #[must_use]
    pub fn envelope(&self) -> &'a [u8] {
        &self.piece[self.start + HEADER_LEN..self.start + self.header.head_len()]
    }

    /// The encoded entry.
    #[must_use]
    pub fn bytes(&self) -> &'a [u8] {
        &self.piece[self.start..self.start + self.header.total_len()]
    }

    /// The body as a slice, which keeps a whole buffer of the run alive.
    #[must_use]
    pub fn body(&self) -> Bytes {
        self.piece.slice(self.start + self.header.head_len()..self.start + self.header.total_len())
    }

    /// The entry as a slice, which keeps a whole buffer of the run alive.
    #[must_use]
    pub fn to_entry(&self) -> Entry {
        Entry::verified(self.header, self.piece.slice(self.start..self.start + self.header.total_len()))
    }
}
