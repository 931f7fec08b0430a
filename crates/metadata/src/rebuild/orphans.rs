//! Stores orphans, and adopts them into a new topic.

use std::sync::Arc;

use tidemill_types::meta::{Change, Rejection};
use tidemill_types::rebuild::{Orphan, OrphanRecords, RebuiltElement};
use tidemill_types::{
    BookieId, BookieState, Epoch, FragmentSeq, LedgerId, LedgerRecord, LedgerState, Offset, PartitionId,
    PartitionRecord, Replication, TopicConfig, TopicId, TopicName, TopicRecord, Version,
};

use super::{check_len, shorten};
use crate::State;
use crate::limits::{MAX_FRAGMENTS, MAX_ORPHANS};
use crate::reject::{conflict, invalid, not_found};
use crate::state::check_ledger;

/// The record of an adopted orphan. The auditor checks its replicas.
fn ledger_record(
    id: LedgerId,
    records: &OrphanRecords,
    partition: PartitionId,
    ack_quorum: u8,
) -> LedgerRecord {
    let replicas = records.fragments.iter().map(|f| f.ensemble.len()).min().unwrap_or(0);
    LedgerRecord {
        id,
        version: Version(1),
        partition,
        epoch: Epoch(0),
        ack_quorum: u8::try_from(replicas).map_or(ack_quorum, |replicas| replicas.min(ack_quorum)).max(1),
        state: LedgerState::Closed,
        last_entry: Some(records.last_entry),
        length: Some(records.length),
        records: Some(records.end.0.abs_diff(records.base_offset.0)),
        fragments: records.fragments.clone(),
        fragment_seq: FragmentSeq(0),
        unchecked: true,
        repair: None,
        created_ms: records.last_append_ms,
    }
}

impl State {
    pub(super) fn check_orphan(&self, orphan: &Orphan) -> Result<(), Rejection> {
        check_len("holders", orphan.holders.len())?;
        let Some(records) = &orphan.records else { return Ok(()) };
        if !(Offset(0)..=records.end).contains(&records.base_offset) {
            return Err(invalid("offsets", "a first offset from 0 up to the end"));
        }
        let mut named = records.fragments.iter().flat_map(|f| &f.ensemble);
        if !(1..=MAX_FRAGMENTS).contains(&records.fragments.len()) || named.any(|b| self.member(*b).is_none())
        {
            return Err(invalid("fragments", format_args!("1 to {MAX_FRAGMENTS} that name only members")));
        }
        let nowhere = PartitionId { topic: TopicId(0), index: 0 };
        check_ledger(&ledger_record(orphan.ledger, records, nowhere, 1)).map_err(|e| invalid("fragments", e))
    }

    pub(super) fn put_orphan(&mut self, mut orphan: Orphan) {
        shorten(&mut orphan.reason);
        self.restore.rebuild.orphans.insert(orphan.ledger, Arc::new(orphan));
    }

    pub(super) fn add_orphans(&mut self, orphans: &[Orphan]) -> Result<(), Rejection> {
        check_len("orphans", orphans.len())?;
        if self.restore.rebuild.orphans.len() + orphans.len() > MAX_ORPHANS {
            return Err(conflict(format_args!("at most {MAX_ORPHANS} orphans; adopt or discard some")));
        }
        orphans.iter().try_for_each(|orphan| self.check_orphan(orphan))?;
        for orphan in orphans {
            self.put_orphan(orphan.clone());
        }
        Ok(())
    }

    /// A drain does not move orphans, so the last bookie that holds one must stay.
    pub(crate) fn check_no_last_orphan(&self, leaving: BookieId) -> Result<(), Rejection> {
        let is_last = |orphan: &&Orphan| {
            orphan.holders.contains(&leaving)
                && orphan.holders.iter().all(|b| *b == leaving || self.is_retired(*b))
        };
        match self.orphans().find(is_last) {
            Some(orphan) => Err(conflict(format_args!(
                "only this bookie holds the orphaned ledger {}; adopt or discard it first",
                orphan.ledger
            ))),
            None => Ok(()),
        }
    }

    fn is_retired(&self, bookie: BookieId) -> bool {
        self.member(bookie).is_none_or(|m| m.state == BookieState::Retired)
    }

    /// What can be adopted of an orphan, without the bookies that were retired after the survey.
    fn adoptable(&self, ledger: LedgerId) -> Result<OrphanRecords, Rejection> {
        let orphan = self.restore.rebuild.orphans.get(&ledger).ok_or_else(|| not_found("orphan", ledger))?;
        let refuse = |why: &str| conflict(format_args!("ledger {ledger} cannot be adopted: {why}"));
        if self.ledger(ledger).is_some() {
            return Err(refuse("a partition already has a part of it"));
        }
        if ledger.0 >= self.counters.next_ledger {
            return Err(refuse("its ID is above all that this quorum has allocated"));
        }
        let mut records = orphan.records.clone().ok_or_else(|| refuse("its first entries cannot be read"))?;
        for fragment in &mut records.fragments {
            fragment.ensemble.retain(|bookie| !self.is_retired(*bookie));
            if fragment.ensemble.is_empty() {
                return Err(refuse("the bookies that held it were retired"));
            }
        }
        Ok(records)
    }

    pub(super) fn adopt_orphans(
        &mut self,
        ledgers: &[LedgerId],
        name: &TopicName,
        replication: Replication,
        out: &mut Vec<Change>,
    ) -> Result<(), Rejection> {
        check_len("ledgers", ledgers.len())?;
        if name.is_internal() {
            return Err(invalid("topic", "a name that does not start with two underscores"));
        }
        let existing = self.names.get(name).copied();
        let is_adopted = |id: &LedgerId| {
            let is_in_topic = self.ledger(*id).is_some_and(|l| Some(l.partition.topic) == existing);
            is_in_topic && !self.restore.rebuild.orphans.contains(id)
        };
        // A command that is sent again after a lost response finds its own result.
        if !ledgers.is_empty() && ledgers.iter().all(is_adopted) {
            return Ok(());
        }
        let mut all = Vec::new();
        for ledger in ledgers {
            all.push((*ledger, self.adoptable(*ledger)?));
        }
        all.sort_by_key(|(ledger, records)| (records.base_offset, records.end, *ledger));
        all.dedup_by_key(|(ledger, _)| *ledger);
        let log_start = all.first().ok_or_else(|| invalid("ledgers", "at least one"))?.1.base_offset;
        if let Some(pair) = all.windows(2).find(|pair| pair[1].1.base_offset < pair[0].1.end) {
            return Err(conflict(format_args!(
                "ledgers {} and {} both have offset {}; adopt them into different topics",
                pair[0].0, pair[1].0, pair[1].1.base_offset
            )));
        }
        let mut config = TopicConfig::unknown(replication);
        self.start_hold(&mut config.settings);
        let created = self.new_topic(name, 1, &config, &mut Vec::new())?;
        let id = PartitionId { topic: created.id, index: 0 };
        // A new topic never has a hold, or the mark of unknown settings.
        self.put_topic(TopicRecord { config, ..created }, out);

        let (mut chain, mut next, mut max_timestamp_ms) = (Vec::new(), log_start, -1);
        for (ledger, records) in &all {
            let (base_offset, last_append_ms) = (records.base_offset, records.last_append_ms);
            if next < base_offset {
                let end = base_offset;
                chain.push(RebuiltElement::Gap { base_offset: next, end, last_append_ms, max_timestamp_ms });
            }
            let record = ledger_record(*ledger, records, id, replication.ack_quorum);
            chain.push(RebuiltElement::Ledger { base_offset, record, segment: None });
            (next, max_timestamp_ms) = (records.end, records.max_timestamp_ms);
            self.restore.rebuild.orphans.remove(ledger);
        }
        let partition = PartitionRecord {
            id,
            version: Version(1),
            owner: None,
            epoch: Epoch(0),
            assigned: None,
            chain: Vec::new(),
            log_start,
        };
        self.put_chain(partition, chain, out);
        Ok(())
    }
}
