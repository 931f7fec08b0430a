//! Sorts everything that is known about ledgers by partition.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_metadata::{State, limits::MAX_PARTITIONS};
use tidemill_types::{
    BookieId, EntryId, Epoch, LedgerId, LedgerRecord, Offset, PartitionId, tier::TierSegment,
};

use super::{Head, Replica, evidence::Lookup, replicas};
use crate::envelope::{Compaction, LedgerEnd, LedgerHeader, Pass};

/// A ledger that may belong in a chain.
pub(super) struct Source<'a> {
    pub(super) id: LedgerId,
    pub(super) partition: PartitionId,
    pub(super) replicas: &'a [Replica],
    /// Its record in the backup.
    pub(super) record: Option<&'a LedgerRecord>,
    /// Its position and base offset in the backup's chain.
    pub(super) link: Option<(usize, Offset)>,
    /// Its entry 0.
    pub(super) first: Option<&'a Head>,
    pub(super) header: Option<&'a LedgerHeader>,
    /// Where it was closed (B3).
    pub(super) end: Option<LedgerEnd>,
    /// Its object, if that exists.
    pub(super) segment: Option<TierSegment>,
    pub(super) epoch: Epoch,
}

impl Source<'_> {
    pub(super) fn base(&self) -> Option<Offset> {
        let stated = self.link.map(|(_, base)| base).or(self.header.map(|header| header.base_offset));
        stated.or(self.segment.map(|s| s.base_offset)).or(self.first.map(|head| head.envelope.base_offset))
    }

    /// The pass that wrote it, unless the backup has it in the chain.
    pub(super) fn pass(&self) -> Option<Pass> {
        self.header?.pass.filter(|_| self.link.is_none())
    }

    /// [`Self::pass`], unless that was a merge, which removes no record.
    pub(super) fn compaction(&self) -> Option<Pass> {
        self.pass().filter(|_| self.first.is_some_and(|head| head.envelope.compaction != Compaction::None))
    }

    /// Whether it was appended to the chain, or the backup has it there.
    pub(super) fn is_linked(&self) -> bool {
        let was_appended = match self.header {
            Some(header) => header.pass.is_none(),
            None => self.first.is_some_and(|head| head.envelope.compaction == Compaction::None),
        };
        self.link.is_some() || was_appended
    }

    /// Orders linked ledgers as they were in the chain.
    pub(super) fn rank(&self) -> (bool, u64) {
        self.link.map_or((true, self.id.0), |(position, _)| (false, position as u64))
    }

    pub(super) fn ack_quorum(&self) -> Option<u8> {
        let stored = self.record.filter(|record| !record.is_tier_only()).map(|record| record.ack_quorum);
        self.header.map(|header| header.ack_quorum).or(stored)
    }
}

/// What the ledgers that belong to no known partition may have continued.
#[derive(Default)]
pub(super) struct Strays {
    /// For the first offsets of those without a header, the newest such ledger.
    pub(super) starts: BTreeMap<Offset, LedgerId>,
    /// The newest one without a header, and the highest end of all of them.
    pub(super) headerless: Option<(LedgerId, Offset)>,
    /// The same for those whose first entry is damaged.
    pub(super) damaged: Option<(LedgerId, Offset)>,
}

impl Strays {
    fn add(&mut self, id: LedgerId, lookup: &Lookup<'_>) {
        let held = lookup.replicas(id);
        let Some(last) = lookup.head(id, replicas::highest(held)) else { return };
        let bound = match lookup.head(id, EntryId::FIRST) {
            Some(first) => {
                let newest = self.starts.entry(first.envelope.base_offset).or_insert(id);
                *newest = id.max(*newest);
                &mut self.headerless
            }
            None if held.iter().any(|replica| replica.is_damaged) => &mut self.damaged,
            None => return,
        };
        let (newest, end) = bound.unwrap_or_default();
        *bound = Some((newest.max(id), end.max(last.envelope.next_offset())));
    }
}

/// All candidates for all chains.
#[derive(Default)]
pub(super) struct Sources<'a> {
    /// The ledgers of each partition, in order of ID.
    pub(super) ledgers: BTreeMap<PartitionId, Vec<Source<'a>>>,
    /// The manifests that the backup lacks.
    pub(super) manifests: BTreeMap<PartitionId, Vec<TierSegment>>,
    /// Ledgers on the bookies that were created after the backup, and whose partition is unknown.
    pub(super) unplaced: Vec<LedgerId>,
    pub(super) strays: Strays,
}

/// The header in `first`, if it can be one of this cluster's.
pub(super) fn own_header<'a>(state: &State, first: Option<&'a Head>) -> Option<&'a LedgerHeader> {
    let header = first?.header.as_deref()?;
    (Some(header.topic.cluster) == state.cluster() && header.topic.partitions <= MAX_PARTITIONS)
        .then_some(header)
}

fn source<'m, 'a>(
    all: &'m mut BTreeMap<LedgerId, Source<'a>>,
    lookup: &Lookup<'a>,
    id: LedgerId,
    partition: PartitionId,
) -> &'m mut Source<'a> {
    all.entry(id).or_insert_with(|| Source {
        id,
        partition,
        replicas: lookup.replicas(id),
        record: None,
        link: None,
        first: lookup.head(id, EntryId::FIRST),
        header: None,
        end: None,
        segment: None,
        epoch: Epoch(0),
    })
}

fn of_backup<'a>(state: &'a State, lookup: &Lookup<'a>) -> BTreeMap<LedgerId, Source<'a>> {
    let mut all = BTreeMap::new();
    for record in state.ledgers() {
        let ledger = source(&mut all, lookup, record.id, record.partition);
        (ledger.record, ledger.epoch) = (Some(record), record.epoch);
    }
    // Older objects are under the prefixes that the cluster was restored from, which it never changes.
    let first_own = state.restore_record().sources.last().map_or(LedgerId(0), |source| source.next_ledger);
    for partition in state.partitions() {
        for (position, element) in partition.chain.iter().enumerate() {
            let ledger = source(&mut all, lookup, element.ledger, partition.id);
            ledger.link = Some((position, element.base_offset));
            ledger.end = ledger.record.and_then(|record| {
                let next_offset = Offset(element.base_offset.0.saturating_add_unsigned(record.records?));
                let (last_entry, length) = (record.last_entry?, record.length?);
                Some(LedgerEnd { ledger: record.id, last_entry, length, next_offset })
            });
        }
        for segment in state.tier_record(partition.id).segments {
            let is_listed = lookup
                .evidence
                .objects
                .as_ref()
                .is_none_or(|o| o.listed.contains(&segment.key(partition.id)));
            if is_listed || segment.is_gap() || segment.ledger < first_own {
                source(&mut all, lookup, segment.ledger, partition.id).segment = Some(segment);
            }
        }
    }
    all
}

impl<'a> Sources<'a> {
    /// A ledger below `first_unknown` that the backup lacks had left its chain before the backup, or is an orphan.
    pub(super) fn collect(state: &'a State, first_unknown: LedgerId, lookup: &Lookup<'a>) -> Self {
        let (mut sources, mut all) = (Self::default(), of_backup(state, lookup));
        for found in lookup.evidence.objects.iter().flat_map(|objects| &objects.found) {
            let (segment, ledger) = (found.segment, found.segment.ledger);
            if segment.manifest.is_some() {
                sources.manifests.entry(found.partition).or_default().push(segment);
            } else if ledger >= first_unknown || all.contains_key(&ledger) {
                let object = source(&mut all, lookup, ledger, found.partition);
                let (last_entry, length) = (segment.last_entry, segment.length);
                object.end.get_or_insert(LedgerEnd {
                    ledger,
                    last_entry,
                    length,
                    next_offset: segment.end(),
                });
                (object.segment, object.epoch) = (Some(segment), found.epoch);
                object.first = object.first.or(found.first.as_ref());
            }
        }
        let new = lookup.evidence.ledgers.range(first_unknown..).map(|(id, _)| *id);
        let ids: BTreeSet<LedgerId> = all.keys().copied().chain(new).collect();
        let orphans: BTreeSet<LedgerId> = state.orphans().map(|orphan| orphan.ledger).collect();
        // Newest first: an adopted orphan belongs to the partition whose header names it, and not to that in its own.
        for &id in ids.iter().rev() {
            let first = all.get(&id).map_or_else(|| lookup.head(id, EntryId::FIRST), |known| known.first);
            let Some(header) = own_header(state, first) else { continue };
            let ledger = source(&mut all, lookup, id, header.partition());
            if ledger.partition != header.partition() {
                continue;
            }
            (ledger.header, ledger.epoch) = (Some(header), header.epoch);
            let may_be_in_chain =
                |id| id >= first_unknown || state.ledger(id).is_some() || orphans.contains(&id);
            let Some(end) = header.predecessor.filter(|end| may_be_in_chain(end.ledger)) else { continue };
            let named = source(&mut all, lookup, end.ledger, header.partition());
            // Two headers differ only if an earlier rebuild had to cut the ledger short.
            let is_longer =
                named.end.is_none_or(|known| named.link.is_none() && known.last_entry < end.last_entry);
            if named.partition == header.partition() && is_longer {
                named.end = Some(end);
            }
        }
        sources.unplaced = ids.into_iter().filter(|id| !all.contains_key(id)).collect();
        for ledger in all.into_values() {
            sources.ledgers.entry(ledger.partition).or_default().push(ledger);
        }
        for id in &sources.unplaced {
            sources.strays.add(*id, lookup);
        }
        sources
    }

    /// The bookies on which the newest ledgers were opened, as far as those are newer than the backup.
    pub(super) fn named_bookies(&self) -> BTreeSet<BookieId> {
        let newest =
            self.ledgers.values().filter_map(|ledgers| newest(ledgers)).filter(|l| l.record.is_none());
        newest.filter_map(|ledger| ledger.header).flat_map(|header| header.ensemble.iter().copied()).collect()
    }
}

/// The last ledger of the chain that is known.
pub(super) fn newest<'s, 'a>(ledgers: &'s [Source<'a>]) -> Option<&'s Source<'a>> {
    ledgers.iter().filter(|ledger| ledger.is_linked()).max_by_key(|ledger| ledger.rank())
}
