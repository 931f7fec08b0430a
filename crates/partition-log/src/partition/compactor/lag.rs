//! `min.compaction.lag.ms`: a ledger is compacted only once its last record is that old.
//! `max.compaction.lag.ms`: a pass is due once the first dirty record is that old, whatever the dirty ratio.

use tidemill_types::{EntryId, LedgerRecord, Offset};

use super::{Compactor, RewriteError, read_envelope};
use crate::{
    config::{MAX_COMPACTION_LAG, MIN_COMPACTION_LAG},
    tier::millis,
};

impl Compactor<'_> {
    /// The erasure time limits it too, because only a pass removes a value that was replaced or deleted.
    pub(super) fn max_lag_ms(&self) -> Option<i64> {
        let settings = &self.appender.config().settings;
        let erasure = self.owner.ctx.config.erasure.filter(|_| !self.appender.is_internal());
        let min_ms = || settings.parse::<i64>(MIN_COMPACTION_LAG).unwrap_or(0);
        let for_erasure = erasure.map(|time| min_ms().saturating_add(millis(time.wait())));
        settings.parse(MAX_COMPACTION_LAG).into_iter().chain(for_erasure).min()
    }

    /// When the first record of the `dirty` ledgers reaches the maximum lag, in ms, if there is such a record and such a lag.
    pub(super) async fn lag_deadline_ms(
        &self,
        dirty: &[(LedgerRecord, Offset)],
    ) -> Result<Option<i64>, RewriteError> {
        let Some(lag_ms) = self.max_lag_ms() else { return Ok(None) };
        for (ledger, base) in dirty {
            if ledger.records.unwrap_or(0) == 0 {
                continue;
            }
            let handle = self.owner.ctx.source.open(ledger.clone());
            if !handle.is_empty() {
                // A snapshot in front of the first record is no newer than that record.
                let first = read_envelope(&*handle, EntryId::FIRST, *base).await?;
                return Ok(Some(first.append_time_ms.saturating_add(lag_ms)));
            }
        }
        Ok(None)
    }

    pub(super) fn has_passed(&self, deadline_ms: Option<i64>) -> bool {
        deadline_ms.zip(self.owner.ctx.meta.quorum_time_ms()).is_some_and(|(at, now)| at <= now)
    }

    /// Cuts `input` before the first ledger that has a recent record. Returns whether there is one.
    pub(super) async fn hold_back_recent(
        &self,
        input: &mut Vec<(LedgerRecord, Offset)>,
    ) -> Result<bool, RewriteError> {
        let lag_ms = self.appender.config().settings.parse::<i64>(MIN_COMPACTION_LAG).unwrap_or(0);
        if lag_ms == 0 {
            return Ok(false);
        }
        let ctx = &self.owner.ctx;
        let latest_ms = ctx.meta.quorum_time_ms().map_or(i64::MIN, |now| now.saturating_sub(lag_ms));
        let with_records: Vec<usize> =
            (0..input.len()).filter(|i| input[*i].0.records.is_some_and(|n| n > 0)).collect();
        // Append times never decrease along the chain.
        let (mut low, mut high) = (0, with_records.len());
        while low < high {
            let middle = low.midpoint(high);
            let (ledger, base) = &input[with_records[middle]];
            let handle = ctx.source.open(ledger.clone());
            if handle.is_empty()
                || read_envelope(&*handle, handle.last_entry(), *base).await?.append_time_ms <= latest_ms
            {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        let Some(first_recent) = with_records.get(low) else { return Ok(false) };
        input.truncate(*first_recent);
        Ok(true)
    }
}
