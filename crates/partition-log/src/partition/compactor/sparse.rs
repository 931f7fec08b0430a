//! Rewrites the ledgers at the front of the chain without the records that nobody needs, so that one message that is stuck in a
//! queue does not keep everything after it. Offsets stay the same, and readers see a gap.

use std::{ops::Range, sync::Arc};

use tidemill_record::{BatchHeader, Compacted};
use tidemill_types::{LedgerRecord, Offset, meta::MAX_BATCH};

use super::{
    Compactor,
    input::{Input, Item},
};
use crate::{
    FetchError, PartitionLog, StoredBatch,
    compaction::Packer,
    envelope::Compaction,
    partition::{
        appender::Room,
        entries::{STORED_LIMITS, read_envelope},
        replay,
        swap::{Output, RewriteError},
    },
};

/// A rewrite must free this many times the bytes that it writes.
const MIN_GAIN: u64 = 2;
/// The most that one rewrite copies into the headroom of full disks, in bytes.
const MAX_BYTES_WHEN_FULL: u64 = 4 << 20;

/// Offsets as sorted ranges that do not overlap.
struct Needed(Vec<Range<Offset>>);

impl Needed {
    fn new(mut ranges: Vec<Range<Offset>>) -> Self {
        ranges.sort_unstable_by_key(|range| range.start);
        ranges.dedup_by(|next, last| {
            let joins = next.start <= last.end;
            if joins {
                last.end = last.end.max(next.end);
            }
            joins
        });
        Self(ranges)
    }

    /// How many of the `span` offsets from `base` on are needed.
    fn count(&self, base: Offset, span: u64) -> u64 {
        let end = Offset(base.0.saturating_add_unsigned(span));
        let from = self.0.partition_point(|range| range.end <= base);
        let overlapping = self.0[from..].iter().take_while(|range| range.start < end);
        overlapping.map(|range| range.end.min(end).0.abs_diff(range.start.max(base).0)).sum()
    }
}

/// The estimated bytes of a ledger that a rewrite keeps and frees.
#[derive(Clone, Copy)]
struct Estimate {
    kept: u64,
    freed: u64,
}

/// How many ledgers to rewrite. What the first would free does not count, because a queue that drains in order is about to
/// free it anyway.
fn worthwhile(ledgers: &[Estimate]) -> usize {
    let (mut balance, mut best) = (0i128, (0, 0));
    for (i, ledger) in ledgers.iter().enumerate() {
        balance += i128::from(if i == 0 { 0 } else { ledger.freed })
            - i128::from(MIN_GAIN) * i128::from(ledger.kept);
        if balance > best.0 {
            best = (balance, i + 1);
        }
    }
    best.1
}

/// How many ledgers to rewrite on full disks. The first counts too, because it may be the only one.
fn worthwhile_when_full(ledgers: &[Estimate]) -> usize {
    let (mut kept, mut freed, mut count) = (0, 0, 0);
    for (i, ledger) in ledgers.iter().enumerate() {
        (kept, freed) = (kept + ledger.kept, freed + ledger.freed);
        if kept > MAX_BYTES_WHEN_FULL {
            break;
        }
        if ledger.freed > 0 && freed > MIN_GAIN * kept {
            count = i + 1;
        }
    }
    count
}

impl PartitionLog {
    /// The offset at which the last ledger begins. Deleting records before it frees space without opening another.
    #[must_use]
    pub fn last_ledger_start(&self) -> Offset {
        self.chain.with(|chain| chain.last().map(|last| last.base_offset)).unwrap_or_else(|| self.log_start())
    }

    /// Deletes the records before `before` that are in none of the `needed` ranges, from as many closed ledgers as is worth the
    /// copying. Returns whether it changed the chain. It leaves compacted topics, mirrors and offloaded ledgers alone.
    ///
    /// # Errors
    /// [`FetchError`]; no record that is needed is lost.
    pub async fn retain(
        self: &Arc<Self>,
        needed: Vec<Range<Offset>>,
        before: Offset,
        _: tidemill_types::gate::Permit,
    ) -> Result<bool, FetchError> {
        if self.write_mode().is_mirror() {
            return Ok(false);
        }
        if self.appender.room() == Room::Headroom {
            // No new record will roll the last ledger, and only the ledgers before it can be rewritten.
            self.appender.request_ledger(before.min(self.high_watermark()));
        }
        Box::pin(self.compactor().retain(&Needed::new(needed), before)).await.map_err(|error| match error {
            RewriteError::Retry(why) => FetchError::Unavailable(why),
            RewriteError::Stopped => FetchError::NotOwner,
        })
    }
}

impl Compactor<'_> {
    async fn retain(&self, needed: &Needed, before: Offset) -> Result<bool, RewriteError> {
        if self.appender.config().cleanup.policy.compacts() {
            return Ok(false);
        }
        let (closed, _) = self.compactable(&self.appender.refresh().await?, false);
        let before = before.min(self.appender.last_stable_offset());
        let end_of = |(ledger, base): &(LedgerRecord, Offset)| {
            Offset(base.0.saturating_add_unsigned(ledger.records.unwrap_or(0)))
        };
        let usable = closed
            .into_iter()
            .take_while(|ledger| (!ledger.0.is_tier_only() || ledger.0.is_gap()) && end_of(ledger) <= before);
        let mut input: Vec<_> = usable.take(MAX_BATCH).collect();
        let mut estimates = Vec::with_capacity(input.len());
        for (ledger, base) in &input {
            estimates.push(self.estimate(ledger, needed.count(*base, ledger.records.unwrap_or(0))).await?);
        }
        let is_full = self.appender.room() != Room::Free;
        input.truncate(if is_full { worthwhile_when_full(&estimates) } else { worthwhile(&estimates) });
        let Some(end) = input.last().map(end_of) else { return Ok(false) };
        let Ok(_permit) = self.owner.ctx.compactions.acquire().await else { return Ok(false) };
        let base = input.first().map_or(end, |(_, base)| *base);
        let mut output = Output::new(self.owner, self.appender, base..end).essential(is_full);
        let result = match self.copy_needed(&input, end, needed, &mut output).await {
            Ok(()) => self.swapper().swap(input.iter().map(|(l, _)| l.id).collect(), output.ledgers()).await,
            Err(e) => Err(e),
        };
        if let Err(RewriteError::Retry(_)) = &result {
            self.swapper().discard(output.ledgers()).await?;
        }
        result?;
        tracing::info!(partition = %self.owner.id, ledgers = input.len(), "deleted acknowledged records");
        Ok(true)
    }

    async fn estimate(&self, ledger: &LedgerRecord, needed: u64) -> Result<Estimate, RewriteError> {
        let (bytes, span) = (ledger.length.unwrap_or(0), ledger.records.unwrap_or(0));
        if needed == 0 {
            return Ok(Estimate { kept: 0, freed: bytes });
        }
        let share =
            u64::try_from(u128::from(bytes) * u128::from(needed) / u128::from(span.max(1))).unwrap_or(bytes);
        let handle = self.owner.ctx.source.open(ledger.clone());
        // The offsets of a ledger that was rewritten before say nothing about its records.
        let is_dense = needed >= span
            || read_envelope(&*handle, handle.last_entry(), Offset(0)).await?.compaction == Compaction::None;
        let kept = if is_dense { share.min(bytes) } else { bytes };
        Ok(Estimate { kept, freed: bytes - kept })
    }

    async fn copy_needed(
        &self,
        input: &[(LedgerRecord, Offset)],
        end: Offset,
        needed: &Needed,
        output: &mut Output<'_>,
    ) -> Result<(), RewriteError> {
        let malformed = |e| RewriteError::cannot("decode a stored batch", e);
        let (base, log_start) = (input.first().map_or(end, |(_, base)| *base), self.chain.log_start());
        let horizon_ms = self.horizon_ms(&self.appender.config().cleanup);
        let (mut packer, mut packed) = (Packer::new(self.packer_config(), base), Vec::new());
        // No key was compared, so key compaction must not take the output for clean.
        packer.begin_rest(base, &mut packed);
        let mut filter = tidemill_record::Compactor::default();
        for (ledger, _) in input.iter().filter(|(l, base)| needed.count(*base, l.records.unwrap_or(0)) > 0) {
            let mut entries = Input::new(&self.owner.ctx, self.appender, ledger);
            while let Some(read) = entries.next().await? {
                for item in self.settle(read, log_start).await? {
                    let batch = match item {
                        Item::Batch(batch) => batch,
                        Item::Lost(to) => {
                            packer.lost(to, &mut packed);
                            continue;
                        }
                    };
                    let (at, header) =
                        (batch.base_offset, BatchHeader::parse(&batch.bytes).map_err(malformed)?);
                    if needed.count(at, u64::from(header.last_offset_delta.unsigned_abs()) + 1) == 0 {
                        continue;
                    }
                    let left = filter.compact(&batch.bytes, at, horizon_ms, &STORED_LIMITS, |_, record| {
                        needed.count(Offset(at.0 + i64::from(record.offset_delta)), 1) > 0
                    });
                    if let Compacted::Batch { bytes, .. } = left.map_err(malformed)? {
                        let header = BatchHeader::parse(&bytes).map_err(malformed)?;
                        packer.add(&StoredBatch { bytes, ..batch }, &header, &mut packed);
                    }
                }
                output.write(&mut packed).await?;
            }
        }
        let ledgers: Vec<LedgerRecord> = input.iter().map(|(l, _)| l.clone()).collect();
        let producers = replay::producers_at_end(&*self.owner.ctx.source, &ledgers).await?;
        // The output keeps the time of its own last record, so that retention by time still reaches it.
        packer.finish(end, 0, producers.map(|p| p.snapshot(end)).unwrap_or_default(), &mut packed);
        output.write(&mut packed).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlapping_ranges_count_once() {
        let needed =
            Needed::new([(8, 9), (2, 5), (3, 4), (4, 6)].map(|(a, b)| Offset(a)..Offset(b)).to_vec());
        assert_eq!(
            [(0, 2), (0, 100), (5, 4), (6, 2)].map(|(base, span)| needed.count(Offset(base), span)),
            [0, 5, 2, 0]
        );
    }

    #[test]
    fn only_ledgers_that_are_mostly_unneeded_are_rewritten() {
        let count = |kept: &[u64]| {
            worthwhile(
                &kept.iter().map(|kept| Estimate { kept: *kept, freed: 100 - kept }).collect::<Vec<_>>(),
            )
        };
        assert_eq!(count(&[10, 100, 100]), 0, "a backlog that drains in order");
        assert_eq!(count(&[1, 0, 5, 100]), 3, "stuck messages before a backlog");
        assert_eq!(count(&[100, 0, 0]), 0);
        assert_eq!(count(&[100, 0, 0, 0]), 4);
    }

    #[test]
    fn on_full_disks_a_single_ledger_is_rewritten_if_little_is_copied() {
        let count = |mib: &[(u64, u64)]| {
            let estimate = |&(kept, freed): &(u64, u64)| Estimate { kept: kept << 20, freed: freed << 20 };
            worthwhile_when_full(&mib.iter().map(estimate).collect::<Vec<_>>())
        };
        assert_eq!(count(&[(1, 500)]), 1);
        assert_eq!(count(&[(5, 500)]), 0, "too much for the headroom");
        assert_eq!(count(&[(1, 9), (3, 9), (1, 9)]), 2);
        assert_eq!(count(&[(1, 0)]), 0, "the output of an earlier rewrite");
    }
}
