//! The operations of a partition log for mirrors and read-only topics.

use futures::future::BoxFuture;
use tidemill_types::{Offset, gate::Cause};

use super::{PartitionLog, pending::Content};
use crate::{
    Durable, FetchError, FinalEnd, LogState, MirrorError, MirrorPosition, MirroredAppend, WriteMode,
    mirror::{Piece, Sizes, split},
};

impl PartitionLog {
    /// Who may append now.
    #[must_use]
    pub fn write_mode(&self) -> WriteMode {
        self.appender.write_mode()
    }

    /// Waits until the mode is one that `accepts` returns true for, or the log has stopped. A broker passes a change of the
    /// metadata on to its logs a moment after it has seen it.
    pub fn wait_for_write_mode(&self, accepts: fn(WriteMode) -> bool) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let is_over = |phase: LogState| {
                matches!(phase, LogState::Closed | LogState::Dropped) || accepts(self.write_mode())
            };
            self.appender.wait_for_phase(is_over).await;
        })
    }

    /// Waits until the log is [`WriteMode::ReadOnly`] or [`WriteMode::Frozen`] and all its entries are durable. Returns its end
    /// after proof of ownership. The caller limits the wait.
    ///
    /// # Errors
    /// [`FetchError::NotOwner`].
    pub fn final_end(&self) -> BoxFuture<'_, Result<FinalEnd, FetchError>> {
        Box::pin(self.appender.final_end())
    }

    /// The offset after all writes that were submitted so far, once they are durable. `None` unless the log is serving.
    pub async fn submitted_end(&self) -> Option<Offset> {
        self.appender.submitted_end().await
    }

    /// Where a mirror continues.
    ///
    /// # Errors
    /// [`MirrorError::Closed`] unless the log is serving and [`WriteMode::Copying`].
    pub fn mirror_position(&self) -> Result<MirrorPosition, MirrorError> {
        self.appender.mirror_position()
    }

    /// Appends a range of the source's offsets. It returns once they are assigned, so the next append need not wait for the
    /// bookies. The topic's size limits do not apply.
    ///
    /// # Errors
    /// [`MirrorError`].
    pub fn append_mirrored(&self, append: MirroredAppend) -> BoxFuture<'_, Result<Durable, MirrorError>> {
        Box::pin(async move {
            let (ctx, expected) = (&self.owner.ctx, append.expected_offset);
            let pieces =
                split(append, Sizes { shared: ctx.coalesce_bytes(), max: ctx.config.max_entry_bytes })?;
            self.appender.append_pieces(expected, Content::Mirrored, pieces).await
        })
    }

    /// Records that the source deleted the offsets from `expected_offset` to `next_offset` before they were copied. Consumers
    /// get a [`GapKind::DataLoss`](crate::GapKind::DataLoss) gap, and the source epoch is unknown afterwards.
    ///
    /// # Errors
    /// [`MirrorError`].
    pub fn append_lost(
        &self,
        expected_offset: Offset,
        next_offset: Offset,
    ) -> BoxFuture<'_, Result<Durable, MirrorError>> {
        Box::pin(async move {
            let pieces = Piece::skipped(expected_offset, next_offset)?.into_iter().collect();
            self.appender.append_pieces(expected_offset, Content::Lost, pieces).await
        })
    }

    /// Makes a log that ends at 0 start and end at `offset`, and returns once that is durable.
    ///
    /// # Errors
    /// [`MirrorError`]. After [`MirrorError::Unavailable`] the end may have moved without the start, which
    /// [`Self::follow_log_start`] corrects.
    pub fn start_mirror_at(&self, offset: Offset) -> BoxFuture<'_, Result<(), MirrorError>> {
        Box::pin(async move {
            let Some(before_start) = Piece::skipped(Offset(0), offset)? else { return Ok(()) };
            if let Some(durable) = self.appender.start_after(before_start).await? {
                return durable.await;
            }
            // An earlier owner left a ledger without records, whose base offset is 0.
            let gap = MirroredAppend {
                expected_offset: Offset(0),
                batches: Vec::new(),
                next_offset: offset,
                source_epoch: None,
            };
            self.append_mirrored(gap).await?.await?;
            self.follow_log_start(offset).await.map(drop)
        })
    }

    /// Moves the log start to the source's, but not beyond the durable end, and returns it. If it does not move, nothing is
    /// sent to the quorum. Deleting all records needs a new ledger, for which it waits up to 10 seconds.
    ///
    /// # Errors
    /// [`MirrorError`].
    pub fn follow_log_start(&self, source_start: Offset) -> BoxFuture<'_, Result<Offset, MirrorError>> {
        Box::pin(async move {
            let position = self.mirror_position()?;
            let to = source_start.min(position.durable_end);
            match self.appender.config().permit(Cause::Source, None) {
                Some(permit) if to > position.log_start => {
                    Ok(self.retention().delete_records(to, super::Protection::Ignored, permit).await?)
                }
                _ => Ok(position.log_start),
            }
        })
    }
}
