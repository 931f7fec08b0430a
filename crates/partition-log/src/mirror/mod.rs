//! What a mirror passes to a partition's log, and gets back (`docs/protocol/partition-log.md`, Mirrored partitions).

mod pieces;
#[cfg(test)]
mod tests;

use futures::future::BoxFuture;
use tidemill_record::Batch;
use tidemill_types::Offset;

pub(crate) use self::pieces::{Piece, Sizes, split};
use crate::FetchError;

/// A range of offsets of the source, with its committed batches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirroredAppend {
    /// The first offset of the range. It must be [`MirrorPosition::next_offset`].
    pub expected_offset: Offset,
    /// In order, with the source's base offsets, and without aborted ones. The log validates them, drops markers and empty
    /// batches, and removes the records before the range.
    pub batches: Vec<Batch>,
    /// The offset after the range, at or after the end of the last batch.
    pub next_offset: Offset,
    /// The leader epoch of the source's last batch in the range, even if that was dropped. `None` if it is unknown.
    pub source_epoch: Option<i32>,
}

/// How far a partition is copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirrorPosition {
    /// The first offset of the log.
    pub log_start: Offset,
    /// Everything before this offset is durable.
    pub durable_end: Offset,
    /// Where the next append begins. It is 0 only in a partition that has neither started nor been written.
    pub next_offset: Offset,
    /// The source's leader epoch just before `next_offset`, if it is known.
    pub source_epoch: Option<i32>,
}

/// Resolves once an append is durable. Dropping it does not cancel the append. It fails only with [`MirrorError::Closed`], and
/// the next owner's position then shows how much was written.
pub type Durable = BoxFuture<'static, Result<(), MirrorError>>;

/// Why a log refused a mirror's request. Nothing was appended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MirrorError {
    /// This log no longer copies.
    #[error("the partition has moved, or its topic is not being mirrored")]
    Closed,
    /// The append does not continue the log.
    #[error("the append begins at offset {expected}, but the log ends at {end}")]
    WrongOffset {
        /// Where the append begins.
        expected: Offset,
        /// Where it must begin.
        end: Offset,
    },
    /// A batch is corrupt or too large, or the offsets are impossible. No retry can help.
    #[error("cannot store offset {offset} of the source: {why}")]
    Unsupported {
        /// The batch's base offset, or the offset that is impossible.
        offset: Offset,
        /// What is wrong.
        why: String,
    },
    /// The disks are full, memory is short, or the bookies or the quorum do not respond. Retry later.
    #[error("{0}")]
    Unavailable(String),
}

impl From<FetchError> for MirrorError {
    fn from(error: FetchError) -> Self {
        match error {
            FetchError::NotOwner => Self::Closed,
            error => Self::Unavailable(error.to_string()),
        }
    }
}
