//! What the members of a ledger hold of it, for people.

use std::{collections::BTreeSet, sync::Arc};

use futures::future::join_all;
use tidemill_types::{BookieId, EntryId, EntryRange, LedgerRecord, LedgerState};

use super::shared::Shared;
use crate::{
    core::{
        ReadAnswer, Unknown,
        repair::{Held, expected, missing},
    },
    transport::ReadSpec,
};

/// What a member holds of the fragments that name it; of an open end up to the last entry that it has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Holds {
    /// All of it.
    Whole,
    /// It denies to have these entries.
    Lacks(Vec<EntryRange>),
    /// These are not there, or cannot be read, and it denies none of them: they are damaged, or it is in limbo.
    Damaged(Vec<EntryRange>),
    /// It did not answer, or cannot say.
    Unknown,
}

/// Asks all members at once.
pub(super) async fn holdings(shared: &Arc<Shared>, record: &LedgerRecord) -> Vec<(BookieId, Holds)> {
    let members: BTreeSet<BookieId> =
        record.fragments.iter().flat_map(|f| f.ensemble.iter().copied()).collect();
    join_all(members.into_iter().map(|b| async move { (b, ask(shared, record, b).await) })).await
}

async fn ask(shared: &Arc<Shared>, record: &LedgerRecord, bookie: BookieId) -> Holds {
    let Some(target) = shared.target(bookie) else { return Holds::Unknown };
    let call = shared.transport.ranges(target.clone(), record.id, EntryId::FIRST, EntryId(i64::MAX));
    let told = tokio::time::timeout(shared.config.add_timeout, call).await.unwrap_or(Held::Unknown);
    let behind = match &told {
        Held::Ranges { ranges, complete: false } if record.state != LedgerState::Closed => {
            ranges.last().map(|r| r.last.next())
        }
        _ => None,
    };
    let holds = judge(record, bookie, told);
    let (Holds::Whole, Some(entry)) = (&holds, behind) else { return holds };
    // At an open end a damaged entry looks like one that is being written: only a read tells them apart.
    let spec = ReadSpec {
        ledger: record.id,
        first: entry,
        last: entry,
        max_bytes: 1,
        header_only: false,
        fence: false,
        blocks: false,
    };
    match tokio::time::timeout(shared.config.add_timeout, shared.transport.read(target, spec))
        .await
        .as_deref()
    {
        Ok([(_, ReadAnswer::Unknown(Unknown::Corrupt))]) => {
            Holds::Damaged(vec![EntryRange { first: entry, last: entry }])
        }
        Ok(_) => holds,
        Err(_) => Holds::Unknown,
    }
}

fn judge(record: &LedgerRecord, bookie: BookieId, told: Held) -> Holds {
    let Held::Ranges { ranges, complete } = told else { return Holds::Unknown };
    let mut wanted = expected(record, bookie);
    // Of the open end it has to hold what lies in front of the last entry that it has.
    let open = record.last_fragment().filter(|f| f.ensemble.contains(&bookie));
    if let (Some(open), Some(last)) = (open.filter(|_| record.state != LedgerState::Closed), ranges.last())
        && open.first_entry <= last.last
    {
        wanted.push(EntryRange { first: open.first_entry, last: last.last });
    }
    // Limbo in which all is gone, or a bookie that could not look: nothing is known either way.
    if ranges.is_empty() && !complete {
        return Holds::Unknown;
    }
    match (missing(&wanted, &ranges), complete) {
        (none, _) if none.is_empty() => Holds::Whole,
        (some, true) => Holds::Lacks(some),
        (some, false) => Holds::Damaged(some),
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::{Epoch, Fragment, FragmentSeq, LedgerId, MemberId, PartitionId, TopicId, Version};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn what_a_member_lacks_is_told_apart_from_what_is_damaged() {
        let me = MemberId(Uuid::from_u128(1));
        let record = |state, last: Option<i64>| LedgerRecord {
            id: LedgerId(1),
            version: Version(1),
            partition: PartitionId { topic: TopicId(1), index: 0 },
            epoch: Epoch(1),
            ack_quorum: 1,
            state,
            last_entry: last.map(EntryId),
            length: None,
            records: None,
            fragments: vec![Fragment { first_entry: EntryId::FIRST, ensemble: vec![me], under: vec![] }],
            fragment_seq: FragmentSeq(0),
            unchecked: false,
            repair: None,
            created_ms: 0,
        };
        let range = |first, last| EntryRange { first: EntryId(first), last: EntryId(last) };
        let told = |ranges: &[EntryRange], complete| Held::Ranges { ranges: ranges.to_vec(), complete };
        let gap = [range(0, 2), range(4, 9)];
        let closed = record(LedgerState::Closed, Some(9));
        assert_eq!(judge(&closed, me, told(&[range(0, 20)], true)), Holds::Whole);
        assert_eq!(judge(&closed, me, told(&gap, true)), Holds::Lacks(vec![range(3, 3)]));
        assert_eq!(judge(&closed, me, told(&gap, false)), Holds::Damaged(vec![range(3, 3)]));
        assert_eq!(judge(&closed, me, told(&[], true)), Holds::Lacks(vec![range(0, 9)]));
        assert_eq!(judge(&closed, me, told(&[], false)), Holds::Unknown);
        assert_eq!(judge(&closed, me, Held::Unknown), Holds::Unknown);
        // Nobody knows yet where it ends.
        let open = record(LedgerState::Open, None);
        assert_eq!(judge(&open, me, told(&gap, false)), Holds::Damaged(vec![range(3, 3)]));
        assert_eq!(judge(&open, me, told(&[], true)), Holds::Whole);
    }
}
