//! The records of the offsets topic. Bytes in `docs/formats/offsets.md`, pinned by golden bytes.
//!
//! The last record of a key counts, one without a value deletes it. A replay therefore needs no order between keys, and the
//! log may be cut in front of any place behind which every live key is written again.

mod codec;
pub(crate) mod snapshot;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidemill_types::{GroupName, PartitionId, TopicId};

use crate::{
    CommitOrder, Committed, Declaration, GroupState, History, Member, MemberId, PartitionNote, Staged,
    classic::{ClassicGroup, ClassicMember},
};

pub use codec::{MAX_KEY_LEN, MAX_VALUE_LEN, RECORD_VERSION, RecordError, decode, encode};

/// The key of a record in the offsets topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Key {
    /// The group itself. A record without a value deletes the group and all its state.
    Group(GroupName),
    /// A member.
    Member(GroupName, String),
    /// A committed offset.
    Offset(GroupName, PartitionId),
    /// The group's declaration.
    Declared(GroupName),
    /// The offsets of an unfinished transaction, by its producer id.
    Staged(GroupName, i64),
    /// What is noted about a partition. Requires feature level 20.
    Note(GroupName, PartitionId),
    /// What the group remembers of earlier members. Requires feature level 20.
    History(GroupName),
}

/// The value of a record. The first variants are in the same order as those of [`Key`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Value {
    /// The state of a group.
    Group(GroupValue),
    /// The state of a member.
    Member(Box<Member>),
    /// A committed offset.
    Offset(Committed),
    /// A declaration.
    Declared(Declaration),
    /// A committed offset whose commit had a sequence number.
    Numbered(Committed, CommitOrder),
    /// The offsets of an unfinished transaction.
    Staged(Staged),
    /// The state of a group that uses Kafka's classic protocol. Requires feature level 9.
    ClassicGroup(GroupValue, ClassicGroup),
    /// The state of a member of such a group. Requires feature level 9.
    ClassicMember(Box<Member>, Box<ClassicMember>),
    /// An offset that a mirror has copied, or may replace. Requires feature level 15.
    Copied(Committed),
    /// The state of a member, with its zone. Requires feature level 18.
    ZonedMember(Box<Member>, String),
    /// What is noted about a partition. Requires feature level 20.
    Note(PartitionNote),
    /// What a group remembers of earlier members. Requires feature level 20.
    History(History),
}

/// A group without its members and offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupValue {
    /// The group epoch.
    pub epoch: u64,
    /// When the group became empty, in ms since the Unix epoch.
    pub empty_since_ms: Option<i64>,
    /// The topics and partition counts from which the target assignments were computed.
    pub topics: BTreeMap<TopicId, u32>,
}

/// One record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// What it is about.
    pub key: Key,
    /// What is known of it from here on; `None`: nothing.
    pub value: Option<Value>,
}

impl Key {
    /// The group.
    #[must_use]
    pub fn group(&self) -> &GroupName {
        match self {
            Self::Group(g)
            | Self::Member(g, _)
            | Self::Offset(g, _)
            | Self::Declared(g)
            | Self::History(g)
            | Self::Staged(g, _)
            | Self::Note(g, _) => g,
        }
    }
}

impl Record {
    pub(crate) fn group(name: &GroupName, g: &GroupState) -> Self {
        let value = GroupValue { epoch: g.epoch, empty_since_ms: g.empty_since_ms, topics: g.topics.clone() };
        let value = match &g.classic {
            Some(classic) => Value::ClassicGroup(value, classic.clone()),
            None => Value::Group(value),
        };
        Self { key: Key::Group(name.clone()), value: Some(value) }
    }

    pub(crate) fn gone(name: &GroupName) -> Self {
        Self { key: Key::Group(name.clone()), value: None }
    }

    pub(crate) fn member(name: &GroupName, id: &MemberId, m: Option<&Member>) -> Self {
        let value = m.map(|m| Box::new(m.clone())).map(|mut m| match (m.classic.take(), m.zone.take()) {
            (Some(classic), _) => Value::ClassicMember(m, classic),
            (None, Some(zone)) => Value::ZonedMember(m, zone),
            (None, None) => Value::Member(m),
        });
        Self { key: Key::Member(name.clone(), id.to_string()), value }
    }

    pub(crate) fn offset(name: &GroupName, p: PartitionId, c: Option<&Committed>) -> Self {
        let none = CommitOrder::default();
        let value = c.map(|old| match (old.order, Committed { order: none, copied: false, ..old.clone() }) {
            (_, c) if old.copied => Value::Copied(c),
            (order, c) if order == none => Value::Offset(c),
            (order, c) => Value::Numbered(c, order),
        });
        Self { key: Key::Offset(name.clone(), p), value }
    }

    pub(crate) fn note(name: &GroupName, p: PartitionId, g: &GroupState) -> Self {
        Self { key: Key::Note(name.clone(), p), value: g.notes.get(&p).copied().map(Value::Note) }
    }

    /// An empty declaration is no record.
    pub(crate) fn declared(name: &GroupName, d: &Declaration) -> Self {
        let value = (*d != Declaration::default()).then(|| Value::Declared(d.clone()));
        Self { key: Key::Declared(name.clone()), value }
    }

    /// An empty history is no record.
    pub(crate) fn history(name: &GroupName, history: &History) -> Self {
        let value = (*history != History::default()).then(|| Value::History(history.clone()));
        Self { key: Key::History(name.clone()), value }
    }

    /// About how many bytes it takes.
    #[must_use]
    pub fn size(&self) -> usize {
        let value = match &self.value {
            None => 0,
            Some(Value::Group(g)) => 32 + g.topics.len() * 8,
            Some(Value::ClassicGroup(g, c)) => {
                40 + g.topics.len() * 8 + c.protocol_type.len() + c.protocol.len() + c.leader.len()
            }
            Some(value @ (Value::Member(m) | Value::ClassicMember(m, _) | Value::ZonedMember(m, _))) => {
                let extra = match value {
                    Value::ClassicMember(_, c) => c.size(),
                    Value::ZonedMember(_, zone) => zone.len(),
                    _ => 0,
                };
                let names: usize = m.subscription.topics.iter().map(|t| t.as_str().len() + 2).sum();
                let parts = m.target.len() + m.assigned.len() + m.revoking.len();
                128 + extra
                    + names
                    + m.client.len()
                    + m.subscription.pattern.as_ref().map_or(0, String::len)
                    + parts * 12
            }
            Some(Value::Offset(c) | Value::Numbered(c, _) | Value::Copied(c)) => 48 + c.metadata.len(),
            Some(Value::Note(_)) => 64,
            Some(Value::History(history)) => 16 + history.size(),
            Some(Value::Staged(staged)) => staged.size(),
            Some(Value::Declared(d)) => {
                let names: usize = d.topics.iter().map(|t| t.as_str().len() + 2).sum();
                let resets: usize = d.resets.iter().map(|r| r.id.len() + r.to.len() + 12).sum();
                8 + names + resets + d.claim.as_ref().map_or(0, |c| c.uid.len() + c.owner.len() + 4)
            }
        };
        let key = match &self.key {
            Key::Member(_, id) => id.len(),
            _ => 12,
        };
        48 + self.key.group().as_str().len() + key + value
    }
}
