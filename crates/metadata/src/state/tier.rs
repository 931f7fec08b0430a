//! The records of tiered storage: reads, writes and invariants.

use std::sync::Arc;

use tidemill_types::meta::{TierAnswer, TierQuery};
use tidemill_types::tier::{Garbage, TierKey, TierRecord, TierSegment};
use tidemill_types::{LedgerId, PartitionId, PartitionRecord};

use super::State;
use super::query::{after, page};
use crate::command::tier::make_tier_only;
use crate::cow::CowMap;

/// Above this many garbage records, failed uploads are not recorded, so that an outage of the store cannot grow the state. The
/// orphan scan finds what they left.
const MAX_GARBAGE_FOR_UPLOADS: usize = 10_000;

impl State {
    /// What a partition has in object storage.
    #[must_use]
    pub fn tier_record(&self, partition: PartitionId) -> TierRecord {
        self.tiers.get(&partition).map_or_else(|| TierRecord::empty(partition), |t| TierRecord::clone(t))
    }

    /// The object that holds a ledger, once it is uploaded.
    #[must_use]
    pub fn tier_segment(&self, partition: PartitionId, ledger: LedgerId) -> Option<&TierSegment> {
        self.tiers.get(&partition)?.segment(ledger)
    }

    /// The objects that have yet to be deleted, in key order.
    pub fn garbage(&self) -> impl Iterator<Item = &Garbage> {
        self.garbage.iter().map(|(_, g)| g)
    }

    /// Reduces the state to what object storage holds, for a restore. Each chain keeps its offloaded prefix, as tier-only
    /// ledgers. All other ledgers, unfinished uploads and garbage records are removed. A chain that ends before its log start
    /// becomes empty.
    pub fn keep_only_offloaded(&mut self) {
        let partitions: Vec<PartitionRecord> = self.partitions().cloned().collect();
        for mut p in partitions {
            let tier = self.tier_record(p.id);
            p.chain.retain(|e| self.ledger(e.ledger).is_some_and(|l| l.records != Some(0)));
            let offloaded: Vec<_> = p.chain.iter().map_while(|e| tier.segment(e.ledger)).collect();
            let is_live = offloaded.last().is_some_and(|s| s.end() >= p.log_start);
            p.chain.truncate(if is_live { offloaded.len() } else { 0 });
            for id in self.ledgers_created_for(p.id) {
                match self.ledger(id).filter(|_| p.chain.iter().any(|e| e.ledger == id)).cloned() {
                    Some(mut l) => {
                        make_tier_only(&mut l);
                        self.put_ledger(l);
                    }
                    None => self.drop_ledger(id),
                }
            }
            self.put_tier(TierRecord { upload: None, ..self.tier_record(p.id) });
            self.partitions.insert(p.id, Arc::new(p));
        }
        self.garbage = CowMap::default();
    }

    pub(super) fn tier_query(&self, query: &TierQuery) -> TierAnswer {
        match query {
            TierQuery::Partition(id) => {
                TierAnswer::Partition(self.partition_view(*id).map(|view| (view, self.tier_record(*id))))
            }
            TierQuery::Garbage { after: from, limit } => TierAnswer::Garbage(
                self.garbage.range(after(from)).map(|(_, g)| *g).take(page(*limit)).collect(),
            ),
        }
    }

    pub(crate) fn put_tier(&mut self, tier: TierRecord) {
        if tier.upload.is_none() && tier.segments.is_empty() {
            self.tiers.remove(&tier.partition);
        } else {
            self.tiers.insert(tier.partition, Arc::new(tier));
        }
    }

    pub(crate) fn put_garbage(&mut self, key: TierKey, with_members: bool, bytes: u64) {
        let (revision, since_ms) = (self.counters.revision, self.counters.wall_ms);
        self.garbage.insert(key, Garbage { key, with_members, bytes, revision, since_ms });
    }

    pub(crate) fn abandon_upload(&mut self, key: TierKey) {
        if self.garbage.len() < MAX_GARBAGE_FOR_UPLOADS {
            self.put_garbage(key, false, 0);
        }
    }

    pub(crate) fn take_segment(&mut self, partition: PartitionId, ledger: LedgerId) -> Option<TierSegment> {
        let at = self.tiers.get(&partition)?.segments.iter().position(|s| s.ledger == ledger)?;
        let mut tier = self.tier_record(partition);
        let segment = tier.segments.remove(at);
        self.put_tier(tier);
        Some(segment)
    }

    /// O3: the command that removes a ledger also records its objects as garbage, so none is forgotten or deleted early.
    pub(crate) fn discard_segment(&mut self, partition: PartitionId, ledger: LedgerId) {
        if let Some(s) = self.take_segment(partition, ledger).filter(|s| !s.is_gap()) {
            let is_manifest = s.manifest.is_some();
            self.put_garbage(
                s.key(partition),
                is_manifest,
                if is_manifest { s.length } else { s.object.size },
            );
        }
    }

    /// Abandons the partition's upload if it is one of `ledger`, or with `None`, of a manifest.
    pub(crate) fn discard_upload(&mut self, partition: PartitionId, ledger: Option<LedgerId>) {
        let upload = self.tiers.get(&partition).and_then(|tier| tier.upload);
        if let Some(key) = upload.filter(|key| key.ledger == ledger) {
            self.put_tier(TierRecord { upload: None, ..self.tier_record(partition) });
            self.abandon_upload(key);
        }
    }

    pub(super) fn check_tiers(&self) -> Result<(), String> {
        for (id, tier) in self.tiers.iter() {
            let Some(p) = self.partition(*id) else {
                return Err(format!("objects of partition {id}, which is gone"));
            };
            let mut chain = p.chain.iter();
            for s in &tier.segments {
                let in_order = chain.any(|e| (e.ledger, e.base_offset) == (s.ledger, s.base_offset));
                let same = self
                    .ledger(s.ledger)
                    .is_some_and(|l| l.records == Some(s.records) && l.is_manifest() == s.manifest.is_some());
                if !in_order || !same {
                    return Err(format!("the object of ledger {} differs from the chain of {id}", s.ledger));
                }
            }
            let mut keys = tier.segments.iter().map(|s| s.key(*id)).chain(tier.upload);
            if let Some(key) = keys.find(|key| self.garbage.contains(key)) {
                return Err(format!("object {} of {id} is both in use and garbage", key.id));
            }
        }
        let has_object = |id, partition| self.tiers.get(partition).is_some_and(|t| t.segment(id).is_some());
        match self.ledgers().find(|l| l.is_tier_only() && !has_object(l.id, &l.partition)) {
            Some(l) => Err(format!("ledger {}: no fragment at entry 0, and no object", l.id)),
            None => Ok(()),
        }
    }
}
