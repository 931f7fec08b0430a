//! Replays the log of a coordinator.

use std::{sync::Arc, time::Duration};

use tidemill_partition_log::{FetchError, GapKind, PartitionLog, StoredBatch};
use tidemill_types::Offset;

use super::machine::StateMachine;

/// Bytes in one read.
const READ_BYTES: usize = 1 << 20;
/// Delay before a failed read is retried.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Why a log was not replayed.
pub enum LoadError {
    /// The partition moved to another broker.
    NotOwner,
    /// The log is damaged, or was not written by this kind of coordinator.
    Broken(String),
}

/// Replays the whole log into `machine`, and returns the number of bytes read.
pub(super) async fn load(log: &Arc<PartitionLog>, machine: &mut impl StateMachine) -> Result<u64, LoadError> {
    replay(log, |batch, from| machine.replay(batch, from)).await
}

/// Passes every batch of the log to `apply`, with the first offset that counts. Returns the number of bytes read.
pub async fn replay(
    log: &Arc<PartitionLog>,
    mut apply: impl FnMut(&StoredBatch, Offset) -> Result<(), String>,
) -> Result<u64, LoadError> {
    let broken =
        |why: String| LoadError::Broken(format!("cannot load the coordinator in {}: {why}", log.id()));
    let mut bytes = 0;
    let mut at = log.log_start();
    loop {
        let read = match log.read(at, READ_BYTES).await {
            Ok(read) => read,
            Err(FetchError::NotOwner | FetchError::OutOfRange { .. }) => return Err(LoadError::NotOwner),
            Err(e @ (FetchError::NotReady | FetchError::Unavailable(_) | FetchError::Trimmed { .. })) => {
                tracing::debug!(partition = %log.id(), error = %e, "cannot read a coordinator's log; retrying");
                tokio::time::sleep(RETRY_DELAY).await;
                at = at.max(log.log_start());
                continue;
            }
            Err(e @ (FetchError::DataLoss { .. } | FetchError::Corrupt(_))) => {
                return Err(broken(e.to_string()));
            }
        };
        if let Some(gap) = read.gap.filter(|g| g.kind == GapKind::DataLoss) {
            tracing::error!(partition = %log.id(), from = %gap.from, to = %gap.to,
                "records of a coordinator, such as committed offsets, were lost when a ledger was closed by force");
        }
        // An empty read at the end includes an ownership check, so nothing can be missing.
        if read.batches.is_empty() && read.gap.is_none() && read.next_offset >= read.high_watermark {
            return Ok(bytes);
        }
        for batch in &read.batches {
            bytes += batch.bytes.len() as u64;
            apply(batch, at).map_err(broken)?;
        }
        at = read.next_offset.max(at);
        tokio::task::yield_now().await;
    }
}
