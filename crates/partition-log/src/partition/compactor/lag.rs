//! `min.compaction.lag.ms`: a ledger is compacted only once its last record is that old.

use tidemill_types::{LedgerRecord, Offset};

use super::{Compactor, RewriteError, read_envelope};

impl Compactor<'_> {
    /// Cuts `input` before the first ledger that has a recent record. Returns whether there is one.
    pub(super) async fn hold_back_recent(
        &self,
        input: &mut Vec<(LedgerRecord, Offset)>,
    ) -> Result<bool, RewriteError> {
        let lag_ms = self.appender.config().settings.parse::<i64>("min.compaction.lag.ms").unwrap_or(0);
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
