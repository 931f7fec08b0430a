//! Finds the tombstones of an idle partition. No further record will roll their ledger or raise the dirty ratio, so they need a
//! pass of their own to get a delete horizon.

use std::{sync::atomic::Ordering, time::Duration};

use tidemill_record::BatchHeader;
use tidemill_types::Offset;

use super::{Compactor, Progress, RewriteError};
use crate::{StoredBatch, config::MIN_COMPACTION_LAG, partition::entries::STORED_LIMITS};

/// A partition with a short delete horizon is not rewritten after every pause of its producers.
const MIN_IDLE: Duration = Duration::from_mins(1);
const READ_BYTES: usize = 256 << 10;

/// The end of a log, and the confirmed time from which it counts as idle, in ms.
#[derive(Clone, Copy)]
pub(super) struct Idle {
    end: Offset,
    from_ms: i64,
}

impl Idle {
    /// When the records that no search has reached are due for one.
    pub(super) fn deadline_ms(self, progress: &Progress) -> Option<i64> {
        (progress.searched_to < self.end).then_some(self.from_ms)
    }
}

/// A batch of a transaction counts whatever its outcome, because a needless pass does no harm.
fn has_tombstone(batch: &StoredBatch) -> Result<bool, RewriteError> {
    let malformed = |error| RewriteError::cannot("decode a stored batch", error);
    let header = BatchHeader::parse(&batch.bytes).map_err(malformed)?;
    if header.attributes.is_control() {
        return Ok(false);
    }
    for record in tidemill_record::records(&batch.bytes, &STORED_LIMITS).map_err(malformed)? {
        let record = record.map_err(malformed)?;
        if record.key.is_some() && record.value.is_none() {
            return Ok(true);
        }
    }
    Ok(false)
}

impl Compactor<'_> {
    /// A log is idle once its last record is older than the delete horizon and the minimum lag.
    pub(super) fn idle(&self) -> Option<Idle> {
        let (end, topic) = (self.appender.end()?, self.appender.config());
        let default = self.owner.ctx.config.delete_horizon;
        let horizon = topic.cleanup.delete_horizon_ms.map_or(default, Duration::from_millis);
        let lag = Duration::from_millis(topic.settings.parse(MIN_COMPACTION_LAG).unwrap_or(0));
        let wait_ms = i64::try_from(horizon.max(lag).max(MIN_IDLE).as_millis()).unwrap_or(i64::MAX);
        Some(Idle { end: end.end, from_ms: end.last_append_ms.saturating_add(wait_ms) })
    }

    /// The end of the log, if it is idle and has a tombstone at or after `dirty`.
    pub(super) async fn idle_with_tombstone(&self, dirty: Offset) -> Result<Option<Offset>, RewriteError> {
        let Some(Idle { end, .. }) = self.idle().filter(|idle| self.is_confirmed(Some(idle.from_ms))) else {
            return Ok(None);
        };
        let ctx = &self.owner.ctx;
        let mut at = self.with_progress(|p| p.searched_to).max(dirty);
        while at < end {
            let read = self.reader.read(at, READ_BYTES).await?;
            let bytes: usize = read.batches.iter().map(|batch| batch.bytes.len()).sum();
            ctx.compaction.read_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
            for batch in &read.batches {
                if has_tombstone(batch)? {
                    return Ok(Some(end));
                }
            }
            at = read.next_offset;
            self.with_progress(|p| p.searched_to = at);
            ctx.compaction_pace.wait(bytes).await;
        }
        self.with_progress(|p| p.searched_to = at);
        Ok(None)
    }
}
