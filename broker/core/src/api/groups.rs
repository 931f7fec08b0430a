//! Consumer groups and their offsets.

use std::collections::BTreeMap;

use tidemill_group::{Committed, GroupState, Heartbeat, Join, Leave, MemberId, Summary};
use tidemill_types::{Claim, Epoch, GroupConfig, GroupName, Offset, PartitionId, TopicId, TopicName};

use super::HandlerFailures;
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

/// One group in a list.
#[derive(Clone, Debug)]
pub struct GroupListing {
    /// Its name, state and size.
    pub summary: Summary,
    /// Whether its members are to have no partitions.
    pub paused: bool,
    /// The `host:port` of its coordinator.
    pub coordinator: String,
}

/// The groups of a cluster or of one broker.
#[derive(Clone, Debug, Default)]
pub struct GroupList {
    /// Sorted by name.
    pub groups: Vec<GroupListing>,
    /// Partitions of the offsets topic whose groups could not be listed.
    pub missing: Vec<u32>,
}

/// A group with its members and its progress.
#[derive(Clone, Debug)]
pub struct GroupDescription {
    /// Its summary.
    pub listing: GroupListing,
    /// Its members and its declaration.
    pub state: GroupState,
    /// Every partition that it has committed, is assigned, or declares.
    pub partitions: Vec<PartitionProgress>,
    /// The failures of each member that has reported any since it joined.
    pub failures: BTreeMap<MemberId, HandlerFailures>,
    /// The dead letters that it has written to each topic since its coordinator started.
    pub dead_letters: BTreeMap<String, u64>,
}

/// How far a group has read one partition.
#[derive(Clone, Debug)]
pub struct PartitionProgress {
    /// The partition.
    pub id: PartitionId,
    /// The topic's name.
    pub topic: String,
    /// The group's last commit.
    pub committed: Option<Committed>,
    /// Log start and end offsets; `None` if the owner did not respond.
    pub log: Option<(Offset, Offset)>,
    /// Unread records; `None` if the owner did not respond.
    pub lag: Option<i64>,
    /// The member that holds the partition.
    pub member: Option<MemberId>,
    /// How long it has had lag without a change of the committed offset; `None` if the owner did not respond.
    pub stalled_ms: Option<u64>,
    /// The failures that its member has reported since it last advanced.
    pub failures: Option<HandlerFailures>,
    /// Whether the application has paused it.
    pub paused: bool,
    /// Its failing record, and where its redriven records end.
    pub note: tidemill_group::PartitionNote,
    /// Unread records that retention deletes next.
    pub expiring_records: u64,
    /// Records that were deleted before the group read them, as far as this coordinator has seen.
    pub lost_records: u64,
    /// If the group waits at a growth's marks because of this partition: its mark, or -1 if that is not stored yet.
    pub unpassed_mark: Option<i64>,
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

/// What a reset changed, or would change.
#[derive(Clone, Debug, Default)]
pub struct ResetResult {
    /// One for each partition.
    pub changes: Vec<OffsetChange>,
    /// The changes were applied by this request.
    pub executed: bool,
    /// A reset with this id had been applied before.
    pub already: bool,
}

/// The change of one committed offset.
#[derive(Clone, Debug)]
pub struct OffsetChange {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: u32,
    /// The offset before.
    pub from: Option<i64>,
    /// The offset after.
    pub to: Option<i64>,
    /// The unread records that it skips. `None` if they were not counted.
    pub skipped: Option<u64>,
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
