//! Rewrites the ledgers at the front of the chain without the records that nobody needs: to erase them, or so that one message
//! that is stuck in a queue does not keep everything after it. Offsets stay the same, and readers see a gap.

use std::{ops::Range, sync::Arc};

use tidemill_record::{BatchError, BatchHeader, Compacted, compact::with_base_offset};
use tidemill_types::{LedgerRecord, Offset, gate::Permit, meta::MAX_BATCH};

use super::{
    Compactor,
    input::{Input, Item},
};
use crate::{
    FetchError, PartitionLog, StoredBatch,
    compaction::{Packer, Rewrite, planner::end_of},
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
#[derive(Clone, Default)]
pub(in crate::partition) struct Offsets(Vec<Range<Offset>>);

impl Offsets {
    pub(in crate::partition) fn new(mut ranges: Vec<Range<Offset>>) -> Self {
        ranges.retain(|range| !range.is_empty());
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

    /// The offsets in `all` that it lacks.
    pub(in crate::partition) fn complement(&self, all: Range<Offset>) -> Self {
        let starts = [all.start].into_iter().chain(self.0.iter().map(|range| range.end));
        let ends = self.0.iter().map(|range| range.start).chain([all.end]);
        Self::new(starts.zip(ends).map(|(start, end)| start.max(all.start)..end.min(all.end)).collect())
    }

    /// The span from its first to its last offset that `other` lacks.
    pub(in crate::partition) fn span_without(&self, other: &Self) -> Option<Range<Offset>> {
        let mut rest = self.0.iter().flat_map(|range| other.within(range).complement(range.clone()).0);
        let first = rest.next()?;
        Some(first.start..rest.last().map_or(first.end, |last| last.end))
    }

    /// Its offsets in `range`.
    fn within(&self, range: &Range<Offset>) -> Self {
        let from = self.0.partition_point(|own| own.end <= range.start);
        let overlapping = self.0[from..].iter().take_while(|own| own.start < range.end);
        Self(overlapping.map(|own| own.start.max(range.start)..own.end.min(range.end)).collect())
    }

    /// How many of the `span` offsets from `base` on it has.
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
        permit: Permit,
    ) -> Result<bool, FetchError> {
        if self.write_mode().is_mirror() {
            return Ok(false);
        }
        if self.appender.room() == Room::Headroom {
            // No new record will roll the last ledger, and only the ledgers before it can be rewritten.
            self.appender.request_ledger(before.min(self.high_watermark()));
        }
        Ok(Box::pin(self.compactor().retain(&Offsets::new(needed), before, permit)).await?)
    }
}

impl Compactor<'_> {
    async fn retain(&self, needed: &Offsets, before: Offset, permit: Permit) -> Result<bool, RewriteError> {
        if self.appender.config().cleanup.policy.compacts() {
            return Ok(false);
        }
        let planner = self.swapper().planner(0).await?;
        let is_local = |ledger: &LedgerRecord| !ledger.is_tier_only() || ledger.is_gap();
        let usable = planner.replaceable().into_iter().take_while(|l| is_local(&l.0) && end_of(l) <= before);
        let mut input: Vec<_> = usable.take(MAX_BATCH).collect();
        let mut estimates = Vec::with_capacity(input.len());
        for (ledger, base) in &input {
            estimates.push(self.estimate(ledger, needed.count(*base, ledger.records.unwrap_or(0))).await?);
        }
        let is_full = self.appender.room() != Room::Free;
        input.truncate(if is_full { worthwhile_when_full(&estimates) } else { worthwhile(&estimates) });
        let Some(rewrite) = planner.front(&input) else { return Ok(false) };
        let _lock = self.owner.ctx.chain_locks.lock(self.owner.log_id()).await;
        let Ok(_permit) = self.owner.ctx.compactions.acquire().await else { return Ok(false) };
        self.keep_only(&rewrite, needed, is_full, permit).await?;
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

    /// Replaces ledgers with ones that have only the `needed` records from the log start on.
    pub(in crate::partition) async fn keep_only(
        &self,
        rewrite: &Rewrite,
        needed: &Offsets,
        in_headroom: bool,
        _: Permit,
    ) -> Result<(), RewriteError> {
        let mut output =
            Output::new(self.owner, self.appender, rewrite.offsets.clone()).essential(in_headroom);
        let written = Box::pin(self.copy_needed(rewrite, needed, &mut output)).await;
        self.swapper().finish(rewrite, output, written).await
    }

    async fn copy_needed(
        &self,
        rewrite: &Rewrite,
        needed: &Offsets,
        output: &mut Output<'_>,
    ) -> Result<(), RewriteError> {
        let (input, base, end) = (&rewrite.input, rewrite.offsets.start, rewrite.offsets.end);
        let log_start = self.chain.log_start();
        let needed = needed.within(&(log_start..end));
        let horizon_ms = self.horizon_ms(&self.appender.config().cleanup);
        let (mut packer, mut packed) =
            (Packer::new(self.packer_config(), base).cut_at(rewrite.cut), Vec::new());
        // No key was compared, so key compaction must not take the output for clean.
        packer.begin_rest(base, &mut packed);
        let mut filter = tidemill_record::Compactor::default();
        for (ledger, _) in input.iter().filter(|(l, base)| needed.count(*base, l.records.unwrap_or(0)) > 0) {
            let mut entries = Input::new(&self.owner.ctx, self.appender, ledger);
            while let Some(read) = entries.next().await? {
                for item in self.settle(read, log_start).await? {
                    match item {
                        Item::Lost(to) if to > log_start => packer.lost(to, &mut packed),
                        Item::Lost(_) => {}
                        Item::Batch(batch) => {
                            let left = needed_part(&mut filter, &batch, &needed, log_start, horizon_ms);
                            let left = left.map_err(|e| RewriteError::cannot("decode a stored batch", e))?;
                            if let Some((batch, header)) = left {
                                packer.add(&batch, &header, &mut packed);
                            }
                        }
                    }
                }
                output.write(&mut packed).await?;
            }
        }
        let producers = replay::producers_at_end(&*self.owner.ctx.source, &rewrite.ledgers()).await?;
        // The output keeps the time of its own last record, so that retention by time still reaches it.
        packer.finish(end, 0, producers.map(|p| p.snapshot(end)).unwrap_or_default(), &mut packed);
        output.write(&mut packed).await.map(drop)
    }
}

/// What is left of a batch. It never begins before the log start, which shows that its ledger has no deleted record in front.
fn needed_part(
    filter: &mut tidemill_record::Compactor,
    batch: &StoredBatch,
    needed: &Offsets,
    log_start: Offset,
    horizon_ms: i64,
) -> Result<Option<(StoredBatch, BatchHeader)>, BatchError> {
    let mut at = batch.base_offset;
    let end = Offset(at.0 + i64::from(BatchHeader::parse(&batch.bytes)?.last_offset_delta) + 1);
    if needed.count(at, end.0.abs_diff(at.0)) == 0 {
        return Ok(None);
    }
    let mut bytes = with_base_offset(&batch.bytes, at);
    if at < log_start {
        let Compacted::Batch { bytes: rest, .. } = filter.trim(&bytes, log_start, &STORED_LIMITS)? else {
            return Ok(None);
        };
        (at, bytes) = (log_start, rest);
    }
    let span = end.0.abs_diff(at.0);
    if needed.count(at, span) < span {
        let is_needed = |delta: i32| needed.count(Offset(at.0 + i64::from(delta)), 1) > 0;
        let left =
            filter.compact(&bytes, at, horizon_ms, &STORED_LIMITS, |_, r| is_needed(r.offset_delta))?;
        let Compacted::Batch { bytes: rest, .. } = left else { return Ok(None) };
        bytes = rest;
    }
    let header = BatchHeader::parse(&bytes)?;
    Ok(Some((StoredBatch { base_offset: at, bytes, ..*batch }, header)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlapping_ranges_count_once() {
        let needed =
            Offsets::new([(8, 9), (2, 5), (3, 4), (4, 6)].map(|(a, b)| Offset(a)..Offset(b)).to_vec());
        assert_eq!(
            [(0, 2), (0, 100), (5, 4), (6, 2)].map(|(base, span)| needed.count(Offset(base), span)),
            [0, 5, 2, 0]
        );
    }

    #[test]
    fn the_unneeded_offsets_that_are_not_erased_yet() {
        let of =
            |ranges: &[(i64, i64)]| Offsets::new(ranges.iter().map(|&(a, b)| Offset(a)..Offset(b)).collect());
        let unneeded = of(&[(0, 3), (5, 6), (9, 20)]).complement(Offset(2)..Offset(12));
        assert_eq!(unneeded.0, of(&[(3, 5), (6, 9)]).0);
        assert_eq!(unneeded.span_without(&of(&[(0, 4), (8, 9)])), Some(Offset(4)..Offset(8)));
        assert_eq!(unneeded.span_without(&of(&[(3, 9)])), None);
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
