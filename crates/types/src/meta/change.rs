//! What a watch delivers.

use serde::{Deserialize, Serialize};

use crate::{
    GroupName, GroupRecord, Member, MemberId, PartitionId, PartitionRecord, Revision, TopicControl, TopicId,
    TopicRecord,
};

/// One changed record. It carries the complete new value, so applying a change is idempotent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// New or changed topic.
    Topic(TopicRecord),
    /// A topic was removed.
    TopicRemoved(TopicId),
    /// New or changed partition.
    Partition(PartitionRecord),
    /// A partition was removed.
    PartitionRemoved(PartitionId),
    /// New or changed member.
    Member(Member),
    /// A member was removed.
    MemberRemoved(MemberId),
    /// Quorum time changed to this value, in ms.
    Time(i64),
    /// New or changed configuration of a consumer group.
    Group(GroupRecord),
    /// A consumer group's configuration was removed.
    GroupRemoved(GroupName),
    /// New or changed claim or tombstone of a topic. The record is removed with the topic.
    TopicControl(TopicControl),
    /// A change to exchanges or bindings, from feature level 13.
    Routing(super::RoutingEvent),
    /// A tenant was created, changed or deleted, from feature level 14. Watchers query the tenants themselves.
    Tenants,
}

/// A watch event, which contains the changes made by one command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watched {
    /// Revision of the command.
    pub revision: Revision,
    /// Its changes in order.
    pub changes: Vec<Change>,
}
