//! Consecutive entries of one ledger that share a few large buffers, so that reading them allocates nothing per entry.

#[cfg(test)]
mod tests;

use bytes::Bytes;

use crate::{Entry, EntryHeader, EntryId, LedgerId, entry::HEADER_LEN};

/// A buffer that starts and ends with an entry. Nothing about it is verified.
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
pub struct EntryRun {
    pieces: Vec<RunPiece>,
    len: usize,
}

/// A position in an [`EntryRun`]. The default is its first entry.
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
        let mut run = Self::default();
        let mut next = first;
        for piece in pieces {
            let mut end = 0;
            let mut start = 0;
            while next <= last
                && let Some(rest) = piece.bytes.get(start..)
                && let Ok(header) = EntryHeader::parse(rest)
                && header.ledger == ledger
                && header.entry == next
                && header.check_entry(rest).is_ok()
            {
                end = start + header.total_len();
                start = end.saturating_add(piece.gap as usize);
                next = EntryId(next.0.wrapping_add(1));
                run.len += 1;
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

    /// The number of entries.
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
        let first = self.iter().next()?.header.entry;
        Some(EntryId(first.0.saturating_add_unsigned(self.len as u64)))
    }

    /// The entry at `cursor` and the position after it, or `None` at the end.
    #[must_use]
    pub fn get(&self, cursor: RunCursor) -> Option<(EntryView<'_>, RunCursor)> {
        let piece = self.pieces.get(cursor.piece)?;
        let header = EntryHeader::parse(piece.bytes.get(cursor.start..)?).ok()?;
        let end = cursor.start + header.total_len();
        let next = if end < piece.bytes.len() {
            RunCursor { start: end + piece.gap as usize, ..cursor }
        } else {
            RunCursor { piece: cursor.piece + 1, start: 0 }
        };
        Some((EntryView { header, piece: &piece.bytes, start: cursor.start }, next))
    }

    /// The entries in order.
    pub fn iter(&self) -> impl Iterator<Item = EntryView<'_>> {
        self.iter_from(RunCursor::default())
    }

    fn iter_from(&self, mut cursor: RunCursor) -> impl Iterator<Item = EntryView<'_>> {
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
        let mut pieces = self.pieces.get(cursor.piece..).unwrap_or_default().to_vec();
        if let Some(first) = pieces.first_mut().filter(|_| cursor.start > 0) {
            first.bytes = Bytes::copy_from_slice(&first.bytes[cursor.start..]);
        }
        Self { pieces, len: self.iter_from(cursor).count() }
    }

    /// The buffers, to send them on.
    #[must_use]
    pub fn into_pieces(self) -> Vec<RunPiece> {
        self.pieces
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
