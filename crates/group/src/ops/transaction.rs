//! Offsets in transactions. They are staged in a record of their own, and the commit marker turns them into ordinary offset
//! records. So they take effect at the marker's position, and compaction needs to know nothing about transactions.

use std::collections::BTreeMap;

use tidemill_types::{GroupName, PartitionId};

use super::commit::{grant, is_current};
use crate::{
    Api, Commit, Coordinator, Effects, GroupError, Now, Outcome, Staged,
    log::{Key, Record, Value},
};

/// Guards that a coordinator keeps. Forgetting one only makes its request start again.
const MAX_GUARDS: usize = 100_000;
/// The most that one transaction may stage for one group, in bytes.
const MAX_STAGED_BYTES: usize = 1 << 20;

impl Staged {
    pub(crate) fn size(&self) -> usize {
        32 + self.offsets.values().map(|c| 48 + c.metadata.len()).sum::<usize>()
    }
}

/// The transaction coordinator's confirmation that a transaction includes a group.
#[derive(Clone, Copy, Debug)]
pub struct Enrolment {
    /// The id of the transaction's producer.
    pub producer_id: i64,
    /// The epoch of the transaction's producer.
    pub producer_epoch: i16,
    /// The transaction's number.
    pub number: u64,
    /// What [`Coordinator::guard_staging`] returned before the transaction coordinator was asked.
    pub guard: u64,
    /// Accept offsets without a member even if the group has members, as Kafka does, and a member's offsets for partitions
    /// that nobody owns.
    pub member_optional: bool,
}

/// The requests that are waiting for a transaction coordinator. A marker voids their guards. They are never stored.
#[derive(Clone, Debug, Default)]
pub(crate) struct Guards {
    current: BTreeMap<(GroupName, i64), u64>,
    issued: u64,
}

impl Record {
    pub(crate) fn staged(name: &GroupName, producer_id: i64, staged: Option<&Staged>) -> Self {
        Self { key: Key::Staged(name.clone(), producer_id), value: staged.cloned().map(Value::Staged) }
    }
}

impl Coordinator {
    /// Validates offsets and returns a guard for [`Self::stage`]. The next marker of the producer voids it.
    ///
    /// # Errors
    /// As [`Self::stage`].
    pub fn guard_staging(&mut self, commit: &Commit, producer_id: i64) -> Result<u64, GroupError> {
        self.check_staging(commit, true)?;
        let guards = &mut self.guards;
        if guards.current.len() >= MAX_GUARDS {
            guards.current.clear();
        }
        guards.issued += 1;
        Ok(*guards.current.entry((commit.group.clone(), producer_id)).or_insert(guards.issued))
    }

    /// Stages all offsets or none. The answer is false if the guard is void: the transaction may have ended.
    ///
    /// # Errors
    /// In the outcome: as [`Self::commit`].
    pub fn stage(&mut self, commit: Commit, enrolment: Enrolment, now: Now) -> Outcome<bool> {
        let Enrolment { producer_id, producer_epoch, number, guard, member_optional } = enrolment;
        if self.guards.current.get(&(commit.group.clone(), producer_id)) != Some(&guard) {
            return Outcome { effects: Effects::default(), answer: Ok(false) };
        }
        if let Err(e) = self.check_staging(&commit, member_optional) {
            return Outcome::refused(e);
        }
        let api = if member_optional { Api::Kafka } else { Api::Native };
        let is_consumer = self.is_consumer(&commit, api);
        let name = commit.group;
        let earlier =
            self.group(&name).and_then(|g| g.staged.get(&producer_id)).filter(|s| s.number == number);
        let offsets = earlier.map(|s| s.offsets.clone()).unwrap_or_default();
        let mut staged = Staged { producer_epoch, number, staged_ms: now.wall_ms, offsets };
        staged.offsets.extend(commit.offsets.iter().cloned());
        if staged.size() > MAX_STAGED_BYTES {
            let allowed = format!("at most {MAX_STAGED_BYTES} bytes for one group in one transaction");
            return Outcome::refused(GroupError::invalid("offsets", allowed));
        }
        let mut records = Vec::new();
        let is_empty = self.group(&name).is_none_or(|g| g.members.is_empty());
        let noted = if is_empty { commit.offsets.as_slice() } else { &[] };
        let (g, _) = self.group_to_write(&name, noted, now, &mut records);
        records.push(Record::staged(&name, producer_id, Some(&staged)));
        g.state.staged.insert(producer_id, staged);
        if is_consumer {
            records.extend(self.note_api(&name, api));
        }
        Outcome { effects: Effects { records, ..Effects::default() }, answer: Ok(true) }
    }

    /// Applies the marker of the producer's transaction `number`. A late or repeated marker changes nothing.
    pub fn end_transaction(
        &mut self,
        name: &GroupName,
        producer_id: i64,
        number: u64,
        commit: bool,
        now: Now,
    ) -> Effects {
        let mut effects = Effects::default();
        self.guards.current.remove(&(name.clone(), producer_id));
        let Some(state) = self.groups.get_mut(name).map(|g| &mut g.state) else { return effects };
        if state.staged.get(&producer_id).is_none_or(|staged| staged.number > number) {
            return effects;
        }
        let committed = state.staged.remove(&producer_id).filter(|staged| commit && staged.number == number);
        for (partition, mut offset) in committed.into_iter().flat_map(|staged| staged.offsets) {
            offset.commit_ms = now.wall_ms;
            offset.order = state.offsets.get(&partition).map(|old| old.order).unwrap_or_default();
            effects.records.push(Record::offset(name, partition, Some(&offset)));
            state.offsets.insert(partition, offset);
            if state.notes.contains_key(&partition) && state.edit_note(partition, |_| {}) {
                effects.records.push(Record::note(name, partition, state));
            }
        }
        // Last, so that a marker whose records are cut off is applied again.
        effects.records.push(Record::staged(name, producer_id, None));
        effects
    }

    /// Whether an unfinished transaction has staged an offset for `partition`, or for any partition if that is `None`.
    #[must_use]
    pub fn is_unstable(&self, name: &GroupName, partition: Option<PartitionId>) -> bool {
        let mut staged = self.group(name).into_iter().flat_map(|g| g.staged.values());
        staged.any(|s| partition.is_none_or(|p| s.offsets.contains_key(&p)))
    }

    fn check_staging(&self, commit: &Commit, member_optional: bool) -> Result<(), GroupError> {
        match self.check_commit(commit) {
            Err(GroupError::NotEmpty { .. }) if member_optional => {}
            checked => checked?,
        }
        let member = commit
            .member
            .as_ref()
            .and_then(|(id, epoch)| Some((self.group(&commit.group)?.members.get(id)?, *epoch)));
        let max = self.settings.max_metadata;
        let is_unowned =
            |p: &PartitionId| self.groups.get(&commit.group).is_some_and(|g| !g.owners.contains_key(p));
        for (partition, committed) in &commit.offsets {
            if committed.offset < 0 {
                return Err(GroupError::invalid("offset", "0 or above"));
            }
            if committed.metadata.len() > max {
                return Err(GroupError::invalid("metadata", format!("at most {max} bytes")));
            }
            if let Some((member, epoch)) = member
                && !(member_optional && is_current(member, epoch) && is_unowned(partition))
            {
                grant(member, *partition, epoch, self.settings.rules)?;
            }
        }
        Ok(())
    }
}
