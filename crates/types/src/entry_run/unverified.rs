//! A run that is only passed on, to a reader that verifies it.

use super::{
    EntryRun, PackedRun, RunPiece,
    packed::{Blocks, Checksums},
};
use crate::{EntryId, LedgerId};

/// Consecutive entries of one ledger according to their headers. They may be damaged, so this type gives no access to them.
#[derive(Clone, Debug)]
pub struct UnverifiedRun(PackedRun);

impl UnverifiedRun {
    /// Returns `None` unless the headers in `pieces` name all entries of `first..=last`. With `allows_blocks`, a block may stand for
    /// entries within that range. No checksum is computed.
    #[must_use]
    pub fn exactly(
        ledger: LedgerId,
        first: EntryId,
        last: EntryId,
        allows_blocks: bool,
        pieces: &[RunPiece],
    ) -> Option<Self> {
        let blocks = if allows_blocks { Blocks::Within } else { Blocks::None };
        let run = PackedRun::take(ledger, first, last, blocks, Checksums::Skip, &mut pieces.iter().cloned());
        run.end().is_some_and(|end| end > last).then_some(Self(run))
    }

    /// The number of entries, with those in blocks.
    #[must_use]
    pub fn entries(&self) -> usize {
        self.0.len()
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

    /// The bytes of each entry or block.
    pub fn item_sizes(&self) -> impl Iterator<Item = usize> {
        self.0.iter().map(|item| item.bytes().len())
    }

    /// The buffers, to send them on.
    #[must_use]
    pub fn into_pieces(self) -> Vec<RunPiece> {
        self.0.into_pieces()
    }
}

impl From<PackedRun> for UnverifiedRun {
    fn from(run: PackedRun) -> Self {
        Self(run)
    }
}

impl From<EntryRun> for UnverifiedRun {
    fn from(run: EntryRun) -> Self {
        Self(run.0)
    }
}
