//! Consumer groups and their offsets.

use tidemill_group::{Committed, Heartbeat, Join, Leave, MemberId};
use tidemill_types::{Claim, Epoch, GroupConfig, GroupName, TopicId, TopicName};

use crate::error::RequestError;

/// A partition as a client names it.
#[derive(Clone, Debug)]
pub struct PartitionRef {
    /// The topic's name.
    pub topic: String,
    /// If set, a re-created topic of the same name does not match.
    pub topic_id: Option<TopicId>,
    /// The partition's index.
    pub partition: u32,
}

/// The broker that coordinates a group.
#[derive(Clone, Debug)]
pub struct CoordinatorInfo {
    /// Its `host:port`.
    pub address: String,
    /// Its name.
    pub name: String,
    /// The group's partition of the offsets topic.
    pub partition: u32,
    /// That partition's ownership epoch.
    pub epoch: Epoch,
}

/// A request on a membership stream.
#[derive(Clone, Debug)]
pub enum MemberRequest {
    /// Joins a group. An empty member id gets a generated one.
    Join(Join),
    /// Keeps the session alive. As the first request, it resumes an existing membership.
    Heartbeat(Heartbeat),
    /// Leaves the group and ends the stream.
    Leave(Leave),
}

/// One message of a membership stream.
#[derive(Clone, Debug)]
pub struct SubscribeRequest {
    /// What the member asks for.
    pub request: MemberRequest,
    /// On the request that joins or resumes: if the stream breaks, remove the member without waiting for its session timeout.
    pub leave_on_disconnect: bool,
    /// On the same request: end the stream once the member has joined again on another. `leave_on_disconnect` implies it.
    pub exclusive: bool,
}

/// Commits offsets for a group.
#[derive(Clone, Debug)]
pub struct CommitRequest {
    /// The group.
    pub group: GroupName,
    /// The committing member and its epoch; `None` for a group without members.
    pub member: Option<(MemberId, u64)>,
    /// Orders the commits of one member, so that a delayed one cannot undo a later one.
    pub number: u64,
    /// What to commit.
    pub offsets: Vec<(PartitionRef, Committed)>,
}

/// The committed offset of one partition.
#[derive(Clone, Debug)]
pub struct FetchedOffset {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: u32,
    /// The topic's id and the commit, if there is one.
    pub result: Result<(TopicId, Option<Committed>), RequestError>,
}

/// Where a reset moves offsets.
#[derive(Clone, Debug)]
pub enum ResetTarget {
    /// The log start.
    Earliest,
    /// The log end.
    Latest,
    /// This offset, or the nearest one in the log.
    Offset(i64),
    /// The first record at or after this time, in milliseconds since the Unix epoch.
    Timestamp(i64),
    /// A separate offset for each partition.
    Exact(Vec<(PartitionRef, Committed)>),
    /// Deletes the committed offsets.
    Remove,
}

/// Moves the committed offsets of a group.
#[derive(Clone, Debug)]
pub struct ResetRequest {
    /// The group.
    pub group: GroupName,
    /// Empty selects every partition with a committed offset.
    pub topics: Vec<String>,
    /// Empty selects all partitions of `topics`.
    pub partitions: Vec<u32>,
    /// Where to.
    pub target: ResetTarget,
    /// An id and a description. A reset whose id was already applied changes nothing.
    pub once: Option<(String, String)>,
    /// Remove the group's members instead of failing if it has any.
    pub evict: bool,
    /// Leave a partition as it is if the reset would move it forward.
    pub rewind_only: bool,
    /// False only reports the changes.
    pub execute: bool,
}

/// The desired state of a group, declared by its owner.
#[derive(Clone, Debug)]
pub struct GroupSpec {
    /// The group.
    pub group: GroupName,
    /// Who declares it.
    pub claim: Claim,
    /// Takes the claim over from this holder.
    pub from_uid: Option<String>,
    /// The topics whose lag is reported even before the first commit.
    pub topics: Vec<TopicName>,
    /// Timeouts, retention and the last reset keep their values where this leaves them unset.
    pub config: GroupConfig,
}

/// Asks which growths of a topic a group has passed.
#[derive(Clone, Debug)]
pub struct CheckMarks {
    /// The group.
    pub group: GroupName,
    /// The topic's name.
    pub topic: String,
    /// If set, a re-created topic of the same name does not match.
    pub topic_id: Option<TopicId>,
    /// The caller's partitions, each with the offset before which it has finished all records.
    pub reached: Vec<(u32, tidemill_types::Offset)>,
}

/// The highest partition counts whose growths no longer hold a group back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PassedMarks {
    /// By its committed offsets and the reports of its members.
    pub passed: u32,
    /// By its committed offsets alone.
    pub committed: u32,
}
