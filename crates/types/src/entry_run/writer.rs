//! Builds a run in one buffer. Its checksums are correct by construction, so nobody has to verify them again.

use super::{EntryRun, EntryView, PackedRun};
use crate::{
    EntryHeader,
    entry::{EntryError, EntryPlace, crc32c},
};

/// Collects consecutive entries of one ledger.
#[derive(Debug, Default)]
pub struct RunWriter {
    bytes: Vec<u8>,
    len: usize,
    last: Option<EntryHeader>,
}

impl RunWriter {
    /// A writer that takes this many bytes without growing.
    #[must_use]
    pub fn with_capacity(bytes: usize) -> Self {
        Self { bytes: Vec::with_capacity(bytes), ..Self::default() }
    }

    /// Encodes the next entry, and returns its header.
    ///
    /// # Errors
    /// As [`crate::Entry::encode`], and `BadPosition` if it does not follow the previous one.
    pub fn encode(
        &mut self,
        place: EntryPlace,
        envelope: &[u8],
        body: &[u8],
    ) -> Result<EntryHeader, EntryError> {
        let (header, head) = EntryHeader::encode(place, envelope, body.len(), crc32c(&[body]))?;
        self.count(header)?;
        for part in [&head[..], envelope, body] {
            self.bytes.extend_from_slice(part);
        }
        Ok(header)
    }

    /// Copies the next entry.
    ///
    /// # Errors
    /// `BadPosition` if it does not follow the previous one.
    pub fn copy(&mut self, entry: EntryView<'_>) -> Result<(), EntryError> {
        self.count(entry.header)?;
        self.bytes.extend_from_slice(entry.bytes());
        Ok(())
    }

    fn count(&mut self, header: EntryHeader) -> Result<(), EntryError> {
        if self.last.is_some_and(|last| last.ledger != header.ledger || last.entry != header.entry.prev()) {
            return Err(EntryError::BadPosition);
        }
        self.last = Some(header);
        self.len += 1;
        Ok(())
    }

    /// The bytes of the entries so far.
    #[must_use]
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// The run, in a buffer of exactly its size.
    #[must_use]
    pub fn finish(self) -> EntryRun {
        EntryRun(PackedRun::of_entries(self.bytes.into_boxed_slice().into(), self.len))
    }
}
