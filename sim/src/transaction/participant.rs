//! A partition or a group, reduced to what transactions need of it. Each transaction writes its own tag at most once.

use std::hash::{Hash, Hasher};

use tidemill_group::{Commit, Committed, Enrolment, Now};
use tidemill_transaction::{Marker, Participant, PartitionTransactions, Producer, Rules, Visibility};
use tidemill_types::{GroupName, Offset, PartitionId, TopicId};

use super::TransactionScope;

/// A record or an offset of the transaction `tag`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Write {
    pub(super) tag: u8,
    pub(super) producer: Producer,
    /// The index of the participant.
    pub(super) to: u8,
}

/// What became of a durable write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Pending,
    Visible,
    Discarded,
}

#[derive(Clone, Copy, Debug, Hash)]
pub(super) enum Stored {
    Record(Write),
    Marker(Marker),
}

/// A group coordinator, which has no hash of its own.
#[derive(Clone, Debug)]
pub(super) struct Group(tidemill_group::Coordinator);

impl Hash for Group {
    fn hash<H: Hasher>(&self, state: &mut H) {
        format!("{:?}", self.0).hash(state);
    }
}

#[derive(Clone, Debug, Hash)]
pub(super) enum Machine {
    Partition(PartitionTransactions),
    Group(Group),
}

#[derive(Clone, Debug, Hash)]
pub(super) struct Node {
    pub(super) name: Participant,
    /// Counts its owners. A response reaches only the owner that asked.
    pub(super) owner: u8,
    log: Vec<Stored>,
    durable: usize,
    machine: Machine,
}

fn offset(index: usize) -> Offset {
    Offset(i64::try_from(index).unwrap_or(i64::MAX))
}

/// The partition whose committed offset stands for `tag`.
fn source(tag: u8) -> PartitionId {
    PartitionId { topic: TopicId(9), index: tag.into() }
}

fn commit(group: &GroupName, write: Write) -> Commit {
    Commit {
        group: group.clone(),
        member: None,
        number: 0,
        offsets: vec![(source(write.tag), Committed::default())],
    }
}

impl Node {
    pub(super) fn partition(index: u8, rules: Rules) -> Self {
        let name = Participant::Partition(PartitionId { topic: TopicId(1), index: index.into() });
        let machine = Machine::Partition(PartitionTransactions::new(Offset(0), rules));
        Self { name, owner: 0, log: Vec::new(), durable: 0, machine }
    }

    pub(super) fn group(name: GroupName) -> Self {
        let machine = Machine::Group(Group(tidemill_group::Coordinator::default()));
        Self { name: Participant::Group(name), owner: 0, log: Vec::new(), durable: 0, machine }
    }

    /// Appends the write if the partition admits it. Sequence numbers would drop a duplicate.
    pub(super) fn try_append(&mut self, write: Write) -> bool {
        let Machine::Partition(state) = &mut self.machine else { return false };
        if !state.admits(write.producer) {
            return false;
        }
        if !self.log.iter().any(|stored| matches!(stored, Stored::Record(w) if *w == write)) {
            state.push_batch(write.producer, offset(self.log.len()), 0);
            self.log.push(Stored::Record(write));
        }
        true
    }

    /// A group's guard; 0 for a partition.
    pub(super) fn guard(&mut self, write: Write) -> u64 {
        let (Machine::Group(group), Participant::Group(name)) = (&mut self.machine, &self.name) else {
            return 0;
        };
        group.0.guard_staging(&commit(name, write), write.producer.id).unwrap_or(0)
    }

    /// Applies the coordinator's confirmation. Returns true if the write still has to be appended.
    pub(super) fn confirmed(&mut self, write: Write, number: u64, guard: u64) -> bool {
        match (&mut self.machine, &self.name) {
            (Machine::Partition(state), _) => state.grant(write.producer, number, 0),
            (Machine::Group(group), Participant::Group(name)) => {
                let Producer { id: producer_id, epoch: producer_epoch } = write.producer;
                let enrolment =
                    Enrolment { producer_id, producer_epoch, number, guard, member_optional: false };
                if group.0.stage(commit(name, write), enrolment, Now::default()).answer == Ok(true) {
                    self.log.push(Stored::Record(write));
                    self.durable = self.log.len();
                }
                false
            }
            (Machine::Group(_), Participant::Partition(_)) => false,
        }
    }

    pub(super) fn marker(&mut self, marker: Marker) {
        match (&mut self.machine, &self.name) {
            (Machine::Partition(state), _) if !state.has_marker(marker) => {
                state.push_marker(marker, offset(self.log.len()), 0);
                self.log.push(Stored::Marker(marker));
            }
            (Machine::Group(group), Participant::Group(name)) => {
                group.0.end_transaction(
                    name,
                    marker.producer.id,
                    marker.number,
                    marker.commit,
                    Now::default(),
                );
                if !self.has_marker(marker) {
                    self.log.push(Stored::Marker(marker));
                    self.durable = self.log.len();
                }
            }
            _ => {}
        }
    }

    pub(super) fn is_synced(&self) -> bool {
        self.durable == self.log.len()
    }

    /// Makes the next entry durable.
    pub(super) fn sync(&mut self) {
        self.durable += 1;
        if let Machine::Partition(state) = &mut self.machine {
            state.advance(offset(self.durable));
        }
    }

    /// A new owner starts from a snapshot of what is durable.
    pub(super) fn fail_over(&mut self, scope: &TransactionScope) {
        self.owner += 1;
        self.log.truncate(self.durable);
        match &mut self.machine {
            Machine::Partition(state) => {
                let pieces = state.snapshot(offset(self.durable));
                *state = PartitionTransactions::new(Offset(0), scope.rules);
                for piece in pieces.iter().filter(|_| scope.state_is_in_the_log) {
                    assert_eq!(state.restore(piece), Ok(()));
                }
            }
            Machine::Group(group) => {
                let (records, _) = std::mem::take(&mut group.0).snapshot(None, usize::MAX);
                records.iter().for_each(|record| group.0.replay(record));
            }
        }
    }

    pub(super) fn has_marker(&self, marker: Marker) -> bool {
        self.log.iter().take(self.durable).any(|stored| matches!(stored, Stored::Marker(m) if *m == marker))
    }

    /// The durable writes, and what a consumer of committed data makes of each.
    pub(super) fn fates(&self) -> impl Iterator<Item = (u8, Fate)> {
        self.log.iter().take(self.durable).enumerate().filter_map(|(index, stored)| match stored {
            Stored::Record(write) => Some((write.tag, self.fate(*write, offset(index)))),
            Stored::Marker(_) => None,
        })
    }

    fn fate(&self, write: Write, at: Offset) -> Fate {
        match &self.machine {
            Machine::Partition(state) if state.first_unstable().is_some_and(|first| first <= at) => {
                Fate::Pending
            }
            Machine::Partition(state) => {
                match state.aborted(at, Offset(at.0 + 1)).visibility(write.producer.id, at) {
                    Visibility::Committed => Fate::Visible,
                    _ => Fate::Discarded,
                }
            }
            Machine::Group(group) => match group.0.states().next() {
                Some((_, state)) if state.offsets.contains_key(&source(write.tag)) => Fate::Visible,
                Some((name, _)) if group.0.is_unstable(name, Some(source(write.tag))) => Fate::Pending,
                _ => Fate::Discarded,
            },
        }
    }

    /// The producer whose transaction is open here.
    pub(super) fn open(&self, id: i64) -> Option<Producer> {
        match &self.machine {
            Machine::Partition(state) => state.open(id).map(|open| open.producer),
            Machine::Group(group) => {
                let staged = group.0.states().find_map(|(_, state)| state.staged.get(&id))?;
                Some(Producer { id, epoch: staged.producer_epoch })
            }
        }
    }
}
