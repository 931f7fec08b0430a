//! What the owner of a partition does next to offload it. Pure: no clock and no I/O.
//!
//! All state is in the metadata, so a new owner continues from the same facts as the old one.

use tidemill_types::{
    BookieId, LedgerId, LedgerRecord,
    meta::PartitionView,
    tier::{TierRecord, TierSegment},
};

use super::config::{LocalTime, Policy};

/// Ledgers in a manifest of a short chain. The limit doubles with every 8 manifests, so their number grows logarithmically.
const MANIFEST_LEDGERS: usize = 1_024;
const MAX_DOUBLINGS: usize = 6;
/// Ledgers that one step moves into a manifest.
const MAX_RUN: usize = 512;

/// Everything that a decision depends on.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    /// The partition and its ledgers.
    pub view: &'a PartitionView,
    /// Its objects, at the same revision.
    pub tier: &'a TierRecord,
    /// The topic's settings.
    pub policy: Policy,
    /// Bytes of the open ledger.
    pub open_bytes: u64,
    /// The open ledger holds a snapshot of the producer state.
    pub open_has_snapshot: bool,
    /// Quorum time, ms since the Unix epoch.
    pub now_ms: i64,
    /// Bookies that are short of space.
    pub full: &'a [BookieId],
    /// Bookies that are being drained.
    pub draining: &'a [BookieId],
    /// Ledgers to leave alone, because work on them has just failed.
    pub skip: &'a [LedgerId],
}

/// The next step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Upload this ledger, and verify the object.
    Upload(LedgerId),
    /// Check this object again, then drop the ledger from the bookies.
    DropLocal(TierSegment),
    /// Remove this ledger, which has no records, from the chain.
    RemoveEmpty(LedgerId),
    /// Replace these chain elements with one manifest.
    Collapse(Vec<TierSegment>),
    /// Nothing to do until the chain changes or a limit is reached.
    Wait(Wait),
}

/// When to decide again, if the chain has not changed by then.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Wait {
    /// At this quorum time, ms since the Unix epoch.
    pub until_ms: Option<i64>,
    /// When the open ledger has this size, bytes.
    pub open_bytes: Option<u64>,
    /// A ledger is due to be dropped but holds the newest producer state. A new ledger must be opened first.
    pub needs_ledger: bool,
}

/// Decides. Freeing the bookies comes first, then giving the bucket back what a rewrite took, then keeping the metadata small, then uploading.
#[must_use]
pub fn decide(facts: &Facts<'_>) -> Action {
    let mut wait = Wait::default();
    (facts.drop_local(&mut wait).map(Action::DropLocal))
        .or_else(|| facts.owed().map(Action::Upload))
        .or_else(|| facts.empty().map(Action::RemoveEmpty))
        .or_else(|| facts.expired_manifest().or_else(|| facts.long_run()).map(Action::Collapse))
        .or_else(|| facts.sealed().map(Action::Upload))
        .unwrap_or(Action::Wait(wait))
}

pub(crate) fn has_records(ledger: &LedgerRecord) -> bool {
    ledger.records.is_some_and(|n| n > 0)
}

impl Facts<'_> {
    /// The ledgers before the newest closed one with records. That one has a snapshot of the producer state.
    fn superseded(&self) -> &[LedgerRecord] {
        let ledgers = &self.view.ledgers;
        &ledgers[..ledgers.iter().rposition(has_records).unwrap_or(0)]
    }

    fn segment(&self, ledger: &LedgerRecord) -> Option<&TierSegment> {
        self.tier.segment(ledger.id).filter(|_| !self.skip.contains(&ledger.id))
    }

    fn owed(&self) -> Option<LedgerId> {
        self.tier.owed(&self.view.partition.chain).filter(|ledger| !self.skip.contains(ledger))
    }

    fn sealed(&self) -> Option<LedgerId> {
        let waits = |l: &&LedgerRecord| {
            has_records(l) && self.tier.segment(l.id).is_none() && !self.skip.contains(&l.id)
        };
        self.view.ledgers.iter().find(waits).filter(|_| self.policy.enabled).map(|l| l.id)
    }

    /// O5: unless a disk is filling up, a takeover finds the producer state on the bookies, so it does not need the store.
    fn drop_local(&self, wait: &mut Wait) -> Option<TierSegment> {
        if !self.policy.enabled && !self.policy.always_drops_local {
            return None;
        }
        let ledgers = &self.view.ledgers;
        let closed_with_snapshot =
            |l: &LedgerRecord| l.records == Some(0) && l.last_entry.is_some_and(|e| e.0 >= 0);
        let newer_snapshot = self.open_has_snapshot || ledgers.last().is_some_and(closed_with_snapshot);
        let superseded = self.superseded().len();
        let local = || ledgers.iter().enumerate().filter(|(_, l)| !l.is_tier_only());
        let mut newer_bytes: u64 = local().filter_map(|(_, l)| l.length).sum();
        for (i, ledger) in local() {
            newer_bytes -= ledger.length.unwrap_or(0);
            let Some(segment) = self.segment(ledger) else { continue };
            if self.full.iter().any(|bookie| ledger.names(*bookie)) {
                return Some(*segment);
            }
            let at_ms = match self.policy.local_time {
                LocalTime::AfterUpload(ms) => Some(segment.offloaded_ms.saturating_add(ms)),
                // A wrong jump of the time has left the append time ahead.
                LocalTime::AfterAppend(ms) if segment.last_append_ms > self.now_ms.saturating_add(60_000) => {
                    Some(segment.offloaded_ms.min(segment.last_append_ms).saturating_add(ms))
                }
                LocalTime::AfterAppend(ms) => Some(segment.last_append_ms.saturating_add(ms)),
                LocalTime::Unlimited => None,
            };
            let at_bytes = self.policy.local_bytes.map(|limit| limit.saturating_sub(newer_bytes));
            let due = at_ms.is_some_and(|at| at <= self.now_ms)
                || at_bytes.is_some_and(|at| at <= self.open_bytes)
                || (self.policy.drops_local() && self.draining.iter().any(|bookie| ledger.names(*bookie)));
            if !due {
                wait.until_ms = wait.until_ms.into_iter().chain(at_ms).min();
                wait.open_bytes = wait.open_bytes.into_iter().chain(at_bytes).min();
            } else if i < superseded || newer_snapshot {
                return Some(*segment);
            } else {
                wait.needs_ledger = true;
            }
        }
        None
    }

    /// Takeovers and idle periods leave ledgers without records, which would split the runs of tier-only ledgers. One stays
    /// until those before it are uploaded, because its header tells a rebuild where its predecessor ends.
    fn empty(&self) -> Option<LedgerId> {
        self.policy.collapse_after.filter(|_| self.policy.enabled)?;
        let is_settled = |l: &&LedgerRecord| !has_records(l) || self.tier.segment(l.id).is_some();
        self.superseded().iter().take_while(is_settled).find(|l| l.records == Some(0)).map(|l| l.id)
    }

    /// The first element, if it is a manifest with some ledgers before the log start. Moving the log start removes it whole.
    fn expired_manifest(&self) -> Option<Vec<TierSegment>> {
        let [first, _, ..] = self.view.ledgers.as_slice() else { return None };
        let (segment, log_start) = (self.segment(first)?, self.view.partition.log_start);
        (segment.manifest?.first_end <= log_start && log_start < segment.end()).then(|| vec![*segment])
    }

    /// A long run of tier-only ledgers, with the manifest before it if that has room.
    fn long_run(&self) -> Option<Vec<TierSegment>> {
        let least = self.policy.collapse_after?;
        let manifests = self.view.ledgers.iter().filter(|l| l.is_manifest()).count();
        let capacity = MANIFEST_LEDGERS << (manifests / 8).min(MAX_DOUBLINGS);
        let mut before: Option<TierSegment> = None;
        let mut run = Vec::new();
        for ledger in self.superseded() {
            match self.segment(ledger).filter(|_| ledger.is_tier_only() && !ledger.is_gap()) {
                Some(segment) if segment.manifest.is_none() && run.len() < MAX_RUN => run.push(*segment),
                _ if run.len() >= least => break,
                other => {
                    before = other.copied().filter(|s| s.manifest.is_some());
                    run.clear();
                }
            }
        }
        let has_room =
            |s: &TierSegment| s.manifest.is_some_and(|m| m.ledgers as usize + run.len() <= capacity);
        (run.len() >= least).then(|| before.filter(has_room).into_iter().chain(run.iter().copied()).collect())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tidemill_types::{
        EntryId, Epoch, Offset, PartitionId, PartitionRecord, TopicId, Version,
        tier::{ManifestSummary, TierObject},
    };

    use super::*;

    const PARTITION: PartitionId = PartitionId { topic: TopicId(1), index: 0 };

    /// One record for each ledger.
    fn segment(id: u64, base: i64, ledgers: u32) -> TierSegment {
        let ledger = LedgerId(id);
        let summary =
            ManifestSummary { ledgers, min_ledger: ledger, max_ledger: ledger, first_end: Offset(base + 1) };
        TierSegment {
            ledger,
            base_offset: Offset(base),
            records: ledgers.into(),
            length: 1,
            last_entry: EntryId::FIRST,
            last_append_ms: 0,
            max_timestamp_ms: 0,
            offloaded_ms: 0,
            object: TierObject { id: uuid::Uuid::nil(), size: 1, footer_len: 1, checksum: 1 },
            manifest: (ledgers > 1).then_some(summary),
        }
    }

    fn decide_for(tier: &TierRecord) -> Action {
        let ledgers = tier.segments.iter().map(|s| s.ledger_record(PARTITION, Epoch(1))).collect();
        decide_with(tier, ledgers, LocalTime::Unlimited, &[])
    }

    fn decide_with(
        tier: &TierRecord,
        ledgers: Vec<LedgerRecord>,
        local_time: LocalTime,
        draining: &[BookieId],
    ) -> Action {
        let partition = PartitionRecord {
            id: PARTITION,
            version: Version(1),
            owner: None,
            epoch: Epoch(1),
            assigned: None,
            chain: Vec::new(),
            log_start: Offset(0),
        };
        let policy = Policy {
            always_drops_local: false,
            enabled: true,
            local_time,
            local_bytes: None,
            seal_after: Duration::ZERO,
            seal_bytes: 0,
            collapse_after: Some(32),
        };
        let view = PartitionView { partition, ledgers, owner_live: true };
        decide(&Facts {
            view: &view,
            tier,
            policy,
            open_bytes: 0,
            open_has_snapshot: true,
            now_ms: 0,
            full: &[],
            draining,
            skip: &[],
        })
    }

    #[test]
    fn a_draining_bookie_drops_what_the_bucket_has_unless_it_is_to_stay_for_ever() {
        let bookie = tidemill_types::MemberId(uuid::Uuid::from_u128(1));
        let tier = TierRecord { segments: vec![segment(1, 0, 1)], ..TierRecord::empty(PARTITION) };
        let mut ledger = tier.segments[0].ledger_record(PARTITION, Epoch(1));
        let ensemble = vec![bookie];
        ledger.fragments.push(tidemill_types::Fragment {
            first_entry: EntryId::FIRST,
            ensemble,
            under: vec![],
        });
        let drops = |local_time, draining: &[BookieId]| {
            matches!(decide_with(&tier, vec![ledger.clone()], local_time, draining), Action::DropLocal(_))
        };
        assert!(drops(LocalTime::AfterUpload(1_000), &[bookie]));
        assert!(!drops(LocalTime::AfterUpload(1_000), &[]));
        assert!(!drops(LocalTime::Unlimited, &[bookie]));
    }

    #[test]
    fn a_year_of_hourly_ledgers_takes_eight_manifests() {
        let mut tier = TierRecord::empty(PARTITION);
        for hour in 0..365 * 24 {
            tier.segments.push(segment(2 * hour, hour.cast_signed(), 1));
            if let Action::Collapse(old) = decide_for(&tier) {
                let at = tier.segments.iter().position(|s| *s == old[0]).unwrap();
                let ledgers = old.iter().map(|s| s.records).sum::<u64>().try_into().unwrap();
                tier.segments
                    .splice(at..at + old.len(), [segment(2 * hour + 1, old[0].base_offset.0, ledgers)]);
            }
            assert!(tier.segments.len() <= 8 + 32);
        }
        assert_eq!(tier.segments.iter().filter(|s| s.manifest.is_some()).count(), 8);
        assert!(tier.segments.is_sorted_by(|a, b| a.end() == b.base_offset));
    }
}
