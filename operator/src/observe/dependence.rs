//! Finds out whether the cluster could do without a bookie's volume.

use std::collections::BTreeSet;

use tidemill_meta_client::MetaClient;
use tidemill_types::{
    BookieId, EntryId, Fragment, LedgerId, LedgerRecord, LedgerState,
    meta::{Answer, Query},
};

use super::{Known, NodeState, Observed};
use crate::{names::Role, render::claim_of};

/// Ledgers per request.
const PAGE: u32 = 1_000;

/// What depends on a bookie.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dependence {
    /// No ledger refers to it.
    Unused,
    /// Every acknowledged entry that it has is also on another bookie that is running.
    Replicated,
    /// It may have the only replica of an entry of this ledger.
    LastReplica(LedgerId),
}

/// Adds what depends on the bookies whose volumes the plan may have to do without: lost ones while a pod finds no node, and those on
/// cordoned nodes if a drain was refused. It reads nothing otherwise.
pub async fn observe_dependence(meta: &MetaClient, observed: &mut Observed) {
    let Some(Ok(quorum)) = &observed.quorum else { return };
    let is_pending = observed
        .pods
        .values()
        .any(|pod| pod.role == Some(Role::Bookie) && pod.unschedulable_since_s.is_some());
    let nodes = observed.nodes.as_ref().and_then(|nodes| nodes.as_ref().ok());
    let mut running = BTreeSet::new();
    let mut wanted = Vec::new();
    for member in quorum.members.iter().filter(|member| member.role == Role::Bookie.name()) {
        let Ok(id) = member.uuid.parse::<BookieId>() else { continue };
        let volume = nodes.and_then(|nodes| nodes.local.get(&claim_of(&member.name)));
        let is_cordoned = volume.is_some_and(|volume| volume.state == NodeState::Cordoned);
        let has_its_data = member.live && matches!(member.state.as_str(), "rw" | "ro" | "draining");
        // A bookie whose disk hangs keeps its session, but is not ready.
        if has_its_data && observed.pods.get(&member.name).is_none_or(|pod| pod.ready) {
            running.insert(id);
        }
        if (is_pending && member.state == "lost")
            || (has_its_data && is_cordoned && observed.refused_drain.is_some())
        {
            wanted.push((member.uuid.clone(), id));
        }
    }
    for (uuid, id) in wanted {
        let mut others = running.clone();
        others.remove(&id);
        let found = scan(meta, id, &others).await;
        observed.dependence.insert(uuid, found);
    }
}

async fn scan(meta: &MetaClient, bookie: BookieId, others: &BTreeSet<BookieId>) -> Known<Dependence> {
    let mut after = None;
    loop {
        let ledgers = match meta.read(&Query::LedgersOf { bookie, after, limit: PAGE }).await {
            Ok((Answer::Ledgers(ledgers), _)) => ledgers,
            Ok((other, _)) => return Err(format!("unexpected response: {other:?}")),
            Err(error) => {
                tracing::debug!(%error, %bookie, "cannot list the ledgers of a bookie");
                return Err("the metadata quorum is not responding".to_owned());
            }
        };
        if let Some(ledger) = ledgers.iter().find(|ledger| !survives(ledger, bookie, others)) {
            return Ok(Dependence::LastReplica(ledger.id));
        }
        after = ledgers.last().map(|ledger| ledger.id).or(after);
        if ledgers.len() < PAGE as usize {
            return Ok(if after.is_some() { Dependence::Replicated } else { Dependence::Unused });
        }
    }
}

/// Whether `others` are certain to have every acknowledged entry that `bookie` has of this ledger.
fn survives(ledger: &LedgerRecord, bookie: BookieId, others: &BTreeSet<BookieId>) -> bool {
    let is_verified = ledger.state == LedgerState::Closed && !ledger.unchecked;
    let is_covered = |fragment: &Fragment| {
        let missing = fragment.ensemble.iter().filter(|member| !others.contains(*member)).count();
        // An acknowledged entry is on an ack quorum. Once the ledger is closed and complete, it is on the whole ensemble.
        missing < usize::from(ledger.ack_quorum)
            || (is_verified && fragment.under.is_empty() && missing < fragment.ensemble.len())
    };
    ledger.last_entry == Some(EntryId::NONE)
        || ledger.fragments.iter().filter(|fragment| fragment.ensemble.contains(&bookie)).all(is_covered)
}

#[cfg(test)]
mod tests {
    use tidemill_types::{EntryRange, Epoch, FragmentSeq, MemberId, PartitionId, TopicId, Version};
    use uuid::Uuid;

    use super::*;

    fn id(number: u128) -> BookieId {
        MemberId(Uuid::from_u128(number))
    }

    /// An open ledger on the bookies from 1 to `copies`.
    fn ledger(copies: u128, ack_quorum: u8) -> LedgerRecord {
        let ensemble = (1..=copies).map(id).collect();
        LedgerRecord {
            id: LedgerId(7),
            version: Version(1),
            partition: PartitionId { topic: TopicId(9), index: 0 },
            epoch: Epoch(1),
            ack_quorum,
            state: LedgerState::Open,
            last_entry: None,
            length: None,
            records: None,
            fragments: vec![Fragment { first_entry: EntryId::FIRST, ensemble, under: Vec::new() }],
            fragment_seq: FragmentSeq(0),
            unchecked: false,
            repair: None,
            created_ms: 0,
        }
    }

    fn closed(ledger: LedgerRecord) -> LedgerRecord {
        LedgerRecord { state: LedgerState::Closed, last_entry: Some(EntryId(5)), ..ledger }
    }

    fn survives_on(ledger: &LedgerRecord, others: &[u128]) -> bool {
        survives(ledger, id(1), &others.iter().copied().map(id).collect())
    }

    #[test]
    fn an_open_ledger_survives_fewer_losses_than_its_ack_quorum() {
        assert!(survives_on(&ledger(3, 2), &[2, 3]));
        assert!(!survives_on(&ledger(3, 2), &[3, 4]));
        assert!(!survives_on(&ledger(3, 1), &[2, 3]));
    }

    #[test]
    fn a_closed_ledger_survives_on_one_replica_only_if_that_is_known_to_be_complete() {
        assert!(survives_on(&closed(ledger(3, 2)), &[3]));
        assert!(!survives_on(&LedgerRecord { unchecked: true, ..closed(ledger(3, 2)) }, &[3]));
        let mut incomplete = closed(ledger(3, 2));
        incomplete.fragments[0].under.push(EntryRange { first: EntryId(2), last: EntryId(3) });
        assert!(!survives_on(&incomplete, &[3]));
    }

    #[test]
    fn a_single_replica_is_the_last_one_unless_it_is_empty() {
        assert!(!survives_on(&closed(ledger(1, 1)), &[2, 3]));
        assert!(survives_on(&LedgerRecord { last_entry: Some(EntryId::NONE), ..closed(ledger(1, 1)) }, &[]));
    }
}
