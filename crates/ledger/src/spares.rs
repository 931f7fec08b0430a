//! Chooses spare bookies by the same [`Rank`] as the bookies of a new ledger.

use std::cmp::Reverse;

use tidemill_placement::{Candidate, Domain, Excess, Location, Rank, is_expected, local_candidate};
use tidemill_types::{BookieId, BookieState, LedgerRecord, Replication, TopicId};

use crate::{BookieInfo, BookieTable};

/// What decides the spares for members that still work.
pub(crate) struct Swap<'a> {
    pub(crate) topic: TopicId,
    pub(crate) ack_quorum: u8,
    pub(crate) writer_zone: &'a str,
    pub(crate) unusable: &'a [BookieId],
}

impl BookieInfo {
    /// Where it runs.
    #[must_use]
    pub fn location(&self) -> Location<'_> {
        Location { node: &self.node, zone: &self.zone }
    }
}

impl BookieTable {
    /// Where the bookies of `ensemble` run, except for those of `without`.
    #[must_use]
    pub fn locations(&self, ensemble: &[BookieId], without: &[BookieId]) -> Vec<Location<'_>> {
        let staying = ensemble.iter().filter(|b| !without.contains(b));
        staying.map(|b| self.get(*b).map(BookieInfo::location).unwrap_or_default()).collect()
    }

    /// How badly an ensemble is spread.
    #[must_use]
    pub fn excess(&self, ensemble: &[BookieId], ack_quorum: u8) -> Excess {
        Excess::of(&self.locations(ensemble, &[]), ack_quorum)
    }

    /// Where the bookies run that take new replicas, including those that are down.
    #[must_use]
    pub fn expected_locations(&self) -> Vec<Location<'_>> {
        self.iter().filter(|b| is_expected(b.state)).map(BookieInfo::location).collect()
    }

    /// As [`Self::spares_for`] where the ledger is not known: without pools, and with the default ack quorum.
    #[must_use]
    pub fn spares(&self, ensemble: &[BookieId], failed: &[BookieId]) -> Vec<BookieInfo> {
        let (staying, ack_quorum) = (self.locations(ensemble, failed), Replication::default().ack_quorum);
        self.ranked(ensemble, &|spare| Rank::of(spare.location(), false, &staying, ack_quorum))
    }

    /// The writable, live bookies that may replace `failed` in `ensemble`. The best rank comes first, and then the most free space.
    #[must_use]
    pub fn spares_for(
        &self,
        record: &LedgerRecord,
        ensemble: &[BookieId],
        failed: &[BookieId],
    ) -> Vec<BookieInfo> {
        let staying = self.locations(ensemble, failed);
        self.ranked(ensemble, &|spare| self.rank(record, &staying, spare))
    }

    fn ranked(&self, ensemble: &[BookieId], rank: &dyn Fn(&BookieInfo) -> Rank) -> Vec<BookieInfo> {
        let is_spare = |b: &&BookieInfo| b.state == BookieState::Rw && b.live && !ensemble.contains(&b.id);
        let mut spares: Vec<BookieInfo> = self.iter().filter(is_spare).cloned().collect();
        spares.sort_by_cached_key(|b| (rank(b), Reverse(b.free_bytes), b.id));
        spares
    }

    /// How well `bookie` suits a replica of this ledger beside those that are `staying`.
    pub(crate) fn rank(&self, record: &LedgerRecord, staying: &[Location<'_>], bookie: &BookieInfo) -> Rank {
        let is_preferred = self.preferred(record.partition.topic).contains(&bookie.id);
        Rank::of(bookie.location(), is_preferred, staying, record.ack_quorum)
    }

    /// Whether two bookies are in the same zone, or both in none.
    #[must_use]
    pub fn share_zone(&self, a: BookieId, b: BookieId) -> bool {
        self.get(a).map(|a| &a.zone) == self.get(b).map(|b| &b.zone)
    }

    /// The first of the ranked `spares`, or an equally ranked one that gives the writer a replica in its zone.
    fn best_for_writer<'a>(
        rank: &dyn Fn(&BookieInfo) -> Rank,
        staying: &[Location<'_>],
        spares: &'a [BookieInfo],
        writer_zone: &str,
    ) -> Option<&'a BookieInfo> {
        let first = spares.first()?;
        let best = rank(first);
        let (bookies, equals): (Vec<&BookieInfo>, Vec<Candidate<'_>>) = spares
            .iter()
            .filter(|b| !b.restarting && rank(b) == best)
            .map(|b| (b, Candidate { zone: &b.zone, free_bytes: b.free_bytes }))
            .unzip();
        Some(local_candidate(writer_zone, staying, &equals).map_or(first, |i| bookies[i]))
    }

    /// The ensemble with each of the `unwanted` members replaced in its position, if a spare ranks no worse than it.
    pub(crate) fn swap(
        &self,
        swap: &Swap<'_>,
        mut ensemble: Vec<BookieId>,
        unwanted: &[BookieId],
    ) -> Vec<BookieId> {
        for index in 0..ensemble.len() {
            let Some(member) = self.get(ensemble[index]).filter(|b| unwanted.contains(&b.id)) else {
                continue;
            };
            let (staying, preferred) = (self.locations(&ensemble, &[member.id]), self.preferred(swap.topic));
            let rank =
                |b: &BookieInfo| Rank::of(b.location(), preferred.contains(&b.id), &staying, swap.ack_quorum);
            let mut spares = self.ranked(&ensemble, &rank);
            spares.retain(|b| {
                !b.restarting
                    && !unwanted.contains(&b.id)
                    && !swap.unusable.contains(&b.id)
                    && rank(b) <= rank(member)
            });
            if let Some(spare) = Self::best_for_writer(&rank, &staying, &spares, swap.writer_zone) {
                ensemble[index] = spare.id;
            }
        }
        ensemble
    }

    /// A writer's ensemble change: the members to replace, and at most one spare for each, none of them `unusable`.
    ///
    /// A spare that could acknowledge a write together with others on its node makes writes less safe than no spare. If the
    /// cluster has enough nodes, it is therefore used only when writes would otherwise stop.
    pub(crate) fn replacements(
        &self,
        record: &LedgerRecord,
        members: &[BookieId],
        failed: &[BookieId],
        unusable: &[BookieId],
        writer_zone: &str,
    ) -> (Vec<BookieId>, Vec<BookieId>) {
        let ack_quorum = record.ack_quorum;
        let replication = Replication { copies: u8::try_from(members.len()).unwrap_or(u8::MAX), ack_quorum };
        // R22: a repair's target holds this ledger fenced.
        let is_usable = |b: &BookieInfo| {
            !unusable.contains(&b.id) && record.repair.as_ref().is_none_or(|r| r.target != b.id)
        };
        let is_working = |b: &&BookieId| !failed.contains(b) && self.get(**b).is_some_and(|b| b.live);
        let mut ensemble = members.to_vec();
        for _ in failed {
            let mut usable = self.spares_for(record, &ensemble, failed);
            usable.retain(is_usable);
            let staying = self.locations(&ensemble, failed);
            let rank = |b: &BookieInfo| self.rank(record, &staying, b);
            let Some(spare) = Self::best_for_writer(&rank, &staying, &usable, writer_zone) else { break };
            if Domain::Node.is_crowded(spare.location(), &staying, ack_quorum)
                && ensemble.iter().filter(is_working).count() >= usize::from(ack_quorum)
                && Domain::Node.can_spread(&self.expected_locations(), replication)
            {
                break;
            }
            ensemble.push(spare.id);
        }
        let spares = ensemble.split_off(members.len());
        // A failed member that stays may return, so those on the node of a spare leave first.
        let joining = self.locations(&spares, &[]);
        let is_beside_spare =
            |b: &BookieId| self.get(*b).is_some_and(|b| Domain::Node.shared(b.location(), &joining) > 0);
        let mut leaving = failed.to_vec();
        if leaving.iter().any(is_beside_spare) {
            leaving.sort_by_key(|b| !is_beside_spare(b));
            leaving.truncate(spares.len());
        }
        (leaving, spares)
    }
}
