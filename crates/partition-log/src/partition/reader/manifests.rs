//! Looks into the manifests of the chain, so that the rest of the reader sees only ledgers.

use std::{collections::VecDeque, sync::Arc};

use tidemill_types::{ChainElement, LedgerId, LedgerRecord, Offset, tier::TierSegment};

use super::Reader;
use crate::{FetchError, tier::TierError};

/// Manifests that are remembered per partition.
const CAPACITY: usize = 8;

/// The manifests that reads have entered.
#[derive(Default)]
pub(super) struct Manifests(VecDeque<(LedgerRecord, Arc<[TierSegment]>)>);

fn element(segment: &TierSegment) -> ChainElement {
    ChainElement { ledger: segment.ledger, base_offset: segment.base_offset }
}

fn member_at(members: &[TierSegment], offset: Offset) -> Option<ChainElement> {
    members.get(members.partition_point(|m| m.base_offset <= offset).checked_sub(1)?).map(element)
}

impl Reader<'_> {
    fn known_members(&self, manifest: LedgerId) -> Option<Arc<[TierSegment]>> {
        let cache = self.cache.lock();
        cache.as_ref()?.manifests.0.iter().find(|(m, _)| m.id == manifest).map(|(_, members)| members.clone())
    }

    pub(super) async fn load_manifest(&self, record: &LedgerRecord) -> Result<(), FetchError> {
        let tier = self.ctx.tier.record(record.partition).await?;
        let segment = tier.segment(record.id).ok_or(TierError::Changed)?;
        let members = self.ctx.tier.members(record.partition, segment).await?;
        let chain: Vec<LedgerId> = self.chain.with(|chain| chain.iter().map(|e| e.ledger).collect());
        let mut cache = self.cache_or_new();
        let Manifests(known) = &mut cache.manifests;
        known.retain(|(m, _)| m.id != record.id && chain.contains(&m.id));
        if known.len() == CAPACITY {
            known.pop_front();
        }
        known.push_back((record.clone(), members));
        Ok(())
    }

    /// The ledgers of a chain element, if it is a manifest.
    async fn members(&self, ledger: LedgerId) -> Result<Option<Arc<[TierSegment]>>, FetchError> {
        if let Some(members) = self.known_members(ledger) {
            return Ok(Some(members));
        }
        self.open(ledger).await?;
        Ok(self.known_members(ledger))
    }

    /// The ledger that contains `offset`, as far as that is known without I/O.
    pub(super) fn known_ledger_of(&self, offset: Offset) -> Option<ChainElement> {
        let found = self.chain.ledger_of(offset)?;
        self.known_members(found.ledger).map_or(Some(found), |members| member_at(&members, offset))
    }

    /// The ledger of a chain element that contains `offset`.
    pub(super) async fn ledger_in(
        &self,
        found: ChainElement,
        offset: Offset,
    ) -> Result<ChainElement, FetchError> {
        match self.members(found.ledger).await? {
            Some(members) => Ok(member_at(&members, offset).ok_or(TierError::Changed)?),
            None => Ok(found),
        }
    }

    /// What follows a ledger of a manifest. The outer `None` means that no known manifest of the chain lists it.
    #[expect(clippy::option_option, reason = "the shape of the caller's lookup in the chain")]
    pub(super) fn after_member(&self, ledger: LedgerId) -> Option<Option<ChainElement>> {
        let chain = self.chain.with(<[_]>::to_vec);
        chain.iter().enumerate().find_map(|(i, e)| {
            let members = self.known_members(e.ledger)?;
            let at = members.iter().position(|m| m.ledger == ledger)?;
            Some(members.get(at + 1).map(element).or_else(|| chain.get(i + 1).cloned()))
        })
    }

    /// The record of a ledger of a known manifest.
    pub(super) fn member_record(&self, ledger: LedgerId) -> Option<LedgerRecord> {
        self.cache.lock().as_ref()?.manifests.0.iter().find_map(|(manifest, members)| {
            let member = members.iter().find(|m| m.ledger == ledger)?;
            Some(member.ledger_record(manifest.partition, manifest.epoch))
        })
    }

    /// The ledgers of a chain element that may hold a record of the log with a timestamp of at least `ms`.
    pub(super) async fn ledgers_from_time(
        &self,
        ledger: LedgerId,
        ms: i64,
    ) -> Result<Vec<LedgerId>, FetchError> {
        let log_start = self.chain.log_start();
        Ok(match self.members(ledger).await? {
            Some(members) => members
                .iter()
                .filter(|m| m.max_timestamp_ms >= ms && m.end() > log_start)
                .map(|m| m.ledger)
                .collect(),
            None => vec![ledger],
        })
    }
}
