//! Estimates the memory of a group, and how much a request would add to it.

use std::collections::BTreeSet;

use tidemill_group::{
    Commit, Committed, GroupState, Heartbeat, Join, Member, MemberId, Poll, PollAction, Reset,
    classic::{ClassicJoin, Protocol, SyncRequest},
};
use tidemill_types::{GroupName, PartitionId, TopicName};

/// A group with its name and the first nodes of its maps.
const GROUP_BYTES: usize = 2 << 10;
/// A member with its ids and the first nodes of its maps.
const MEMBER_BYTES: usize = 3 << 10;
/// An offset without its metadata.
const OFFSET_BYTES: usize = 160;
/// An item of a subscription or an assignment, without its name.
const ITEM_BYTES: usize = 64;

fn offset_bytes(offset: &Committed) -> usize {
    OFFSET_BYTES + offset.metadata.len()
}

fn topic_bytes(topics: &BTreeSet<TopicName>) -> usize {
    topics.iter().map(|topic| ITEM_BYTES + topic.as_str().len()).sum()
}

fn protocol_bytes(protocols: &[Protocol]) -> usize {
    protocols.iter().map(|p| ITEM_BYTES + p.name.len() + p.metadata.len()).sum()
}

/// What a member's subscription takes, in any protocol.
fn subscription_bytes(member: &Member) -> usize {
    topic_bytes(&member.subscription.topics)
        + member.subscription.pattern.as_ref().map_or(0, String::len)
        + member.classic.as_ref().map_or(0, |classic| protocol_bytes(&classic.protocols))
}

fn assignment_bytes(member: &Member) -> usize {
    (member.target.len() + member.assigned.len() + member.revoking.len()) * ITEM_BYTES
        + member.classic.as_ref().map_or(0, |classic| classic.assignment.len())
}

/// The memory of a group, in bytes. It visits every offset and member.
pub(super) fn group_bytes(group: &GroupState) -> usize {
    let staged = group.staged.values().flat_map(|staged| staged.offsets.values());
    let offsets: usize = group.offsets.values().chain(staged).map(offset_bytes).sum();
    let members = group.members.values().map(|m| MEMBER_BYTES + subscription_bytes(m) + assignment_bytes(m));
    let notes = group.notes.len() * OFFSET_BYTES;
    GROUP_BYTES
        + group.topics.len() * ITEM_BYTES
        + offsets
        + notes
        + group.history.size()
        + members.sum::<usize>()
}

/// A request that can make a group larger.
pub(super) trait Growth: Send + 'static {
    fn group(&self) -> &GroupName;

    /// About how many bytes it adds. It is 0 if the request only replaces what the group has.
    fn growth(&self, group: &GroupState) -> usize;
}

fn offset_growth(group: &GroupState, offsets: &[(PartitionId, Committed)]) -> usize {
    let old = |id: &PartitionId| group.offsets.get(id).map_or(0, offset_bytes);
    let stored = offsets.iter().filter(|(_, offset)| offset.offset >= 0);
    stored.map(|(id, offset)| offset_bytes(offset).saturating_sub(old(id))).sum()
}

fn member_growth(group: &GroupState, id: &MemberId, subscription: usize) -> usize {
    match group.members.get(id) {
        Some(member) => subscription.saturating_sub(subscription_bytes(member)),
        None => MEMBER_BYTES + subscription,
    }
}

impl Growth for Commit {
    fn group(&self) -> &GroupName {
        &self.group
    }

    fn growth(&self, group: &GroupState) -> usize {
        offset_growth(group, &self.offsets)
    }
}

/// A transaction's offsets, which the group holds in addition to its committed ones.
pub(super) struct StagedCommit(pub(super) Commit);

impl Growth for StagedCommit {
    fn group(&self) -> &GroupName {
        &self.0.group
    }

    fn growth(&self, _: &GroupState) -> usize {
        self.0.offsets.iter().map(|(_, offset)| offset_bytes(offset)).sum()
    }
}

impl Growth for Reset {
    fn group(&self) -> &GroupName {
        &self.group
    }

    fn growth(&self, group: &GroupState) -> usize {
        offset_growth(group, &self.set)
    }
}

impl Growth for Join {
    fn group(&self) -> &GroupName {
        &self.group
    }

    fn growth(&self, group: &GroupState) -> usize {
        let pattern = self.subscription.pattern.as_ref().map_or(0, String::len);
        member_growth(group, &self.member, topic_bytes(&self.subscription.topics) + pattern)
    }
}

impl Growth for Heartbeat {
    fn group(&self) -> &GroupName {
        &self.group
    }

    fn growth(&self, group: &GroupState) -> usize {
        let Some((new, member)) = self.subscription.as_ref().zip(group.members.get(&self.member)) else {
            return 0;
        };
        let bytes = topic_bytes(&new.topics) + new.pattern.as_ref().map_or(0, String::len);
        bytes.saturating_sub(subscription_bytes(member))
    }
}

impl Growth for Poll {
    fn group(&self) -> &GroupName {
        &self.group
    }

    fn growth(&self, group: &GroupState) -> usize {
        if matches!(self.action, PollAction::Continue(_)) && !group.members.contains_key(&self.member) {
            return 0;
        }
        let bytes =
            self.topics.as_ref().map_or(0, topic_bytes) + self.pattern.as_ref().map_or(0, String::len);
        member_growth(group, &self.member, bytes)
    }
}

impl Growth for ClassicJoin {
    fn group(&self) -> &GroupName {
        &self.who.group
    }

    fn growth(&self, group: &GroupState) -> usize {
        member_growth(group, &self.who.member, topic_bytes(&self.topics) + protocol_bytes(&self.protocols))
    }
}

impl Growth for SyncRequest {
    fn group(&self) -> &GroupName {
        &self.who.group
    }

    fn growth(&self, group: &GroupState) -> usize {
        let new: usize =
            self.assignments.values().map(|a| a.bytes.len() + a.partitions.len() * ITEM_BYTES).sum();
        if new == 0 {
            return 0;
        }
        new.saturating_sub(group.members.values().map(assignment_bytes).sum())
    }
}
