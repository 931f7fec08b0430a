//! A consumer group as any broker can show it.

use std::collections::BTreeMap;

use super::{GroupDescription, HandlerFailures};

/// The members and the lag of a group.
#[derive(Clone, Debug)]
pub struct GroupOverview {
    /// The object that manages the group, such as `ConsumerGroup default/billing`.
    pub owner: Option<String>,
    /// Its members.
    pub members: Vec<MemberOverview>,
    /// The partitions that it reads or has offsets for.
    pub partitions: Vec<PartitionOverview>,
    /// The dead letters that it has written to each topic since its coordinator started.
    pub dead_letters: BTreeMap<String, u64>,
}

/// One member of a group.
#[derive(Clone, Debug)]
pub struct MemberOverview {
    /// The member ID.
    pub id: String,
    /// Its name and address.
    pub client: String,
    /// The instance ID of a static member.
    pub instance: Option<String>,
    /// The number of partitions that it holds.
    pub partitions: usize,
    /// The failures that it has reported since it joined.
    pub failures: Option<HandlerFailures>,
}

/// A group's progress in one partition.
#[derive(Clone, Debug)]
pub struct PartitionOverview {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: u32,
    /// The committed offset, if there is one.
    pub committed: Option<i64>,
    /// The end offset. `None` if the owner did not respond.
    pub end: Option<i64>,
    /// The lag in offsets. `None` if the owner did not respond.
    pub lag: Option<i64>,
    /// The ID of the member that holds it.
    pub member: Option<String>,
    /// How long it has had lag without a change of the committed offset. `None` if that is unknown.
    pub stalled_ms: Option<u64>,
    /// The failures that its member has reported since it last advanced.
    pub failures: Option<HandlerFailures>,
    /// Whether the application has paused it.
    pub paused: bool,
    /// The record on which its consumers keep failing.
    pub failing: Option<tidemill_group::FailingRecord>,
    /// Whether the group waits at a growth's marks because of it.
    pub holds_group: bool,
}

impl From<GroupDescription> for GroupOverview {
    fn from(mut group: GroupDescription) -> Self {
        let members = group.state.members.into_iter().map(|(id, m)| MemberOverview {
            id: id.to_string(),
            client: m.client,
            instance: m.instance,
            partitions: m.assigned.len(),
            failures: group.failures.remove(&id),
        });
        let partitions = group.partitions.into_iter().map(|p| PartitionOverview {
            topic: p.topic,
            partition: p.id.index,
            holds_group: p.unpassed_mark.is_some(),
            committed: p.committed.map(|c| c.offset),
            end: p.log.map(|(_, end)| end.0),
            lag: p.lag,
            member: p.member.map(|id| id.to_string()),
            stalled_ms: p.stalled_ms,
            failures: p.failures,
            paused: p.paused,
            failing: p.note.failing,
        });
        Self {
            owner: group.listing.summary.claim.map(|claim| claim.owner),
            members: members.collect(),
            partitions: partitions.collect(),
            dead_letters: group.dead_letters,
        }
    }
}
