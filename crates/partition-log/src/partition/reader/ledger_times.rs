//! Finds the ledger in which a lookup by time starts. Every envelope has the largest timestamp so far, which never decreases, so
//! that is a binary search.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_types::{EntryId, LedgerId, Offset};

use super::Reader;
use crate::{FetchError, partition::entries::read_envelope};

/// What lookups have learned about the ledgers of the chain. None of it changes while a ledger exists.
#[derive(Clone, Default)]
pub(super) struct LedgerTimes {
    /// The largest timestamp so far in a ledger's first entry.
    first_ms: BTreeMap<LedgerId, i64>,
    /// The largest timestamp up to the end of an offloaded ledger. With it, a search for recent records does not need the bucket.
    last_ms: BTreeMap<LedgerId, i64>,
}

impl LedgerTimes {
    /// The position in `chain` before which all timestamps are below `ms`, or else the ledger whose first entry is needed to tell.
    fn start(&self, chain: &[LedgerId], ms: i64) -> Result<usize, LedgerId> {
        let reaches = |id: &LedgerId| self.last_ms.get(id).map(|last| *last >= ms);
        let mut high = chain.iter().position(|id| reaches(id) == Some(true)).unwrap_or(chain.len());
        let mut low = chain[..high].iter().rposition(|id| reaches(id) == Some(false)).map_or(0, |i| i + 1);
        while low + 1 < high {
            let middle = low.midpoint(high);
            if *self.first_ms.get(&chain[middle]).ok_or(chain[middle])? < ms {
                low = middle;
            } else {
                high = middle;
            }
        }
        Ok(low)
    }
}

impl Reader<'_> {
    /// The elements of the chain, from the first one that may have a record of the log with a timestamp of at least `ms`.
    pub(super) async fn chain_from_time(
        &self,
        ms: i64,
        log_start: Offset,
    ) -> Result<Vec<LedgerId>, FetchError> {
        let end = self.tail.high_watermark();
        let mut chain: Vec<LedgerId> = self.chain.with(|chain| {
            let ends = chain.iter().skip(1).map(|e| e.base_offset.min(end)).chain([end]);
            let with_records = chain.iter().zip(ends).filter(|(e, end)| e.base_offset.max(log_start) < *end);
            with_records.map(|(e, _)| e.ledger).collect()
        });
        let Some(&last) = chain.last() else { return Ok(chain) };
        let low = self.appender.with_open_index(last, |index| index.around_time(ms, log_start).0).flatten();
        if low.is_some_and(|low| low.max_timestamp_so_far_ms < ms) {
            return Ok(vec![last]);
        }
        let known = self.cache_or_new().times.start(&chain, ms);
        let start = match known {
            Ok(start) => start,
            Err(_) => self.learn_start(&chain, ms, log_start).await?,
        };
        chain.drain(..start);
        Ok(chain)
    }

    /// Reads what [`LedgerTimes::start`] needs, and remembers it.
    async fn learn_start(&self, chain: &[LedgerId], ms: i64, log_start: Offset) -> Result<usize, FetchError> {
        let mut times = self.cache_or_new().times.clone();
        let linked: BTreeSet<LedgerId> = chain.iter().copied().collect();
        times.first_ms.retain(|ledger, _| linked.contains(ledger));
        if self.ctx.tier.bucket().is_ok() {
            let tier = self.ctx.tier.record(self.appender.partition()).await?;
            times.last_ms = tier.segments.iter().map(|s| (s.ledger, s.max_timestamp_ms)).collect();
        }
        loop {
            let ledger = match times.start(chain, ms) {
                Ok(start) => {
                    self.cache_or_new().times = times;
                    return Ok(start);
                }
                Err(ledger) => ledger,
            };
            let handle = self.open(ledger).await?;
            // An empty ledger must not end the search.
            let first_ms = if handle.is_empty() {
                i64::MAX
            } else {
                read_envelope(&*handle, EntryId::FIRST, log_start).await?.max_timestamp_so_far_ms
            };
            times.first_ms.insert(ledger, first_ms);
        }
    }
}
