//! Keeps a coordinator's log short when its topic is not compacted: writes the state again, then moves the log start.

use std::sync::Arc;

use tidemill_partition_log::{FetchError, PartitionLog, compaction::plan::has_many_ledgers};
use tidemill_types::{
    Offset,
    gate::{Cause, Guard},
};

use super::machine::{Effects, StateMachine};

/// A snapshot starts once the log has this many bytes, and four times the size of the state.
const MIN_LOG_BYTES: u64 = 4 << 20;
/// Bytes of the snapshot that are written in one step.
const PART_BYTES: usize = 256 << 10;

pub(super) struct Snapshots<M: StateMachine> {
    /// Bytes after the log start.
    pub(super) log_bytes: u64,
    /// The ledgers that the last snapshot left. If it could not remove them, another one waits until the chain changes.
    ledgers_left: usize,
    in_progress: Option<Progress<M::Cursor>>,
}

struct Progress<C> {
    /// The offset of the snapshot's first record.
    first: Option<Offset>,
    after: Option<C>,
    bytes: u64,
}

impl<M: StateMachine> Snapshots<M> {
    pub(super) fn new() -> Self {
        Self { log_bytes: 0, ledgers_left: 0, in_progress: None }
    }

    pub(super) fn is_in_progress(&self) -> bool {
        self.in_progress.is_some()
    }

    /// Whether [`Self::step`] has something to write. A quiet log grows by `ledgers` rather than by bytes.
    pub(super) fn is_due(&self, machine: &M, ledgers: usize) -> bool {
        let is_long = |size: u64| {
            self.log_bytes >= MIN_LOG_BYTES.max(4 * size)
                || (ledgers != self.ledgers_left && has_many_ledgers(ledgers, size))
        };
        // The size of the state takes time to compute.
        self.in_progress.is_some() || (is_long(0) && machine.snapshot_size().is_some_and(is_long))
    }

    /// Writes the next part of a snapshot. No entry may be in flight. After an error the coordinator must stop.
    pub(super) async fn step(
        &mut self,
        machine: &mut M,
        log: &Arc<PartitionLog>,
        now_ms: i64,
    ) -> Result<(), String> {
        let mut progress = self.in_progress.take().unwrap_or(Progress { first: None, after: None, bytes: 0 });
        let (pieces, next) = machine.snapshot_part(progress.after.as_ref(), PART_BYTES);
        for piece in pieces {
            let batches = piece.encode(now_ms)?;
            for batch in batches {
                let bytes = batch.bytes.len() as u64;
                let written = log.produce(vec![batch]).await.map_err(|e| e.to_string())?;
                progress.first.get_or_insert(written.base_offset);
                progress.bytes += bytes;
                self.log_bytes += bytes;
            }
        }
        progress.after = next;
        if progress.after.is_some() {
            self.in_progress = Some(progress);
            return Ok(());
        }
        // The whole state is now stored after the snapshot's first offset.
        // No restore holds an internal topic.
        let Ok(permit) = Guard::default().permit(Cause::Compaction) else { return Ok(()) };
        match log.advance_log_start(progress.first.unwrap_or_else(|| log.high_watermark()), permit).await {
            Ok(_) => self.log_bytes = progress.bytes,
            Err(e @ FetchError::NotOwner) => return Err(e.to_string()),
            Err(error) => {
                tracing::debug!(partition = %log.id(), %error, "cannot truncate a coordinator's log yet");
            }
        }
        self.ledgers_left = log.ledger_count();
        Ok(())
    }
}
