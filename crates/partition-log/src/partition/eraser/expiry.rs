//! Retention removes a ledger when its last record has expired. That may be too late for its first.

use tidemill_types::{EntryId, LedgerRecord, LedgerState, Offset, gate::Cause};

use super::Eraser;
use crate::{
    FetchError,
    compaction::Planner,
    envelope::Kind,
    partition::{entries::read_envelope, swap::RewriteError},
    source::ReadHandle,
    tier::millis,
};

impl Eraser<'_> {
    /// Moves the log start into the first ledger if its expired records have waited long enough. Returns whether it did.
    pub(super) async fn expire(&self, planner: &Planner, now_ms: i64) -> Result<bool, RewriteError> {
        let (log, ctx) = (self.log, &self.log.owner.ctx);
        let topic = log.appender.config();
        let Some((expired_at, permit)) =
            ctx.retention_rule(&topic).expired_at.zip(topic.permit(Cause::Retention, None))
        else {
            return Ok(false);
        };
        let Some(first) = first_live(planner) else {
            return Ok(false);
        };
        let (overdue_at, log_start) = (expired_at.saturating_sub(self.wait_ms()), log.log_start());
        if first.state != LedgerState::Closed {
            if first.created_ms <= overdue_at {
                log.appender.request_ledger(log.high_watermark());
            }
            return Ok(false);
        }
        let (handle, since_ms) = (ctx.source.open(first.clone()), now_ms.saturating_sub(self.wait_ms()));
        if appended_until(&*handle, overdue_at, log_start).await? <= log_start
            || self.expires_in_time(planner, since_ms).await?
        {
            return Ok(false);
        }
        let expired = appended_until(&*handle, expired_at, log_start).await?;
        let to = ctx.needed_from(log.id(), &topic).await.map_or(expired, |needed| needed.min(expired));
        if log.retention().advance_log_start(to, permit).await? <= log_start {
            return Ok(false);
        }
        self.with_progress(|p| {
            p.truncated.since_ms = p.truncated.since_ms.into_iter().chain([since_ms]).min();
        });
        Ok(true)
    }

    /// Whether retention removes the first ledger early enough for records that were deleted at `since_ms`.
    pub(super) async fn expires_in_time(
        &self,
        planner: &Planner,
        since_ms: i64,
    ) -> Result<bool, RewriteError> {
        let ctx = &self.log.owner.ctx;
        let deadline_ms = since_ms.saturating_add(millis(self.time.wait_for_retention()));
        let Some(kept_ms) = ctx.retention_ms(&self.log.appender.config()) else { return Ok(false) };
        let Some(first) = first_live(planner).filter(|l| l.state == LedgerState::Closed) else {
            return Ok(false);
        };
        let handle = ctx.source.open(first.clone());
        if handle.is_empty() || ctx.meta.quorum_time_ms().is_none_or(|now_ms| now_ms >= deadline_ms) {
            return Ok(false);
        }
        let last = read_envelope(&*handle, handle.last_entry(), self.log.log_start()).await?;
        Ok(last.append_time_ms.saturating_add(kept_ms) <= deadline_ms)
    }
}

/// The first ledger that may have a record from the log start on.
fn first_live(planner: &Planner) -> Option<&LedgerRecord> {
    let (view, log_start) = (&planner.view, planner.view.partition.log_start);
    let is_live =
        |records: u64, base: Offset| records > 0 && base.0.saturating_add_unsigned(records) > log_start.0;
    let mut placed = view.ledgers.iter().zip(&view.partition.chain);
    let found =
        placed.find(|(l, element)| !l.is_gap() && l.records.is_none_or(|n| is_live(n, element.base_offset)));
    found.map(|(ledger, _)| ledger).filter(|ledger| !ledger.is_manifest())
}

/// The offset after the records of a ledger that were appended at `ms` or before, or `log_start` if there are none. Append times
/// never decrease in a ledger.
async fn appended_until(handle: &dyn ReadHandle, ms: i64, log_start: Offset) -> Result<Offset, FetchError> {
    let (mut low, mut high, mut end) = (0, handle.last_entry().0 + 1, log_start);
    while low < high {
        // Usually the first entry settles it.
        let middle = if low == 0 { 0 } else { low.midpoint(high) };
        let envelope = read_envelope(handle, EntryId(middle), log_start).await?;
        if envelope.append_time_ms <= ms {
            low = middle + 1;
            // A forced close has to guess the time of a lost entry.
            if envelope.kind != Kind::Lost {
                end = end.max(envelope.next_offset());
            }
        } else {
            high = middle;
        }
    }
    Ok(end)
}
