//! What the coordinator keeps, and what goes in and out.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use serde::{Deserialize, Serialize};
use tidemill_types::{Assignor, Claim, GroupConfig, GroupName, PartitionId, StartAt, TopicId, TopicName};

/// Id of a member within its group.
pub type MemberId = Arc<str>;

/// Both clocks at the time of an operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Monotonic: sessions and time-outs.
    pub mono: Duration,
    /// Wall time, ms since the Unix epoch: commit times and the expiry of offsets.
    pub wall_ms: i64,
    /// A recent jump of `wall_ms` that is not trusted yet.
    pub jump: Option<tidemill_types::time_jump::TimeJump>,
}

tidemill_types::safety_rules! {
    /// Rules that the model in `sim/` switches off one by one, to see that it finds what each protects from. Everything else has
    /// all of them on.
    pub struct Rules {
        /// A partition is granted only while nobody has it assigned or is revoking it.
        pub grants_wait: bool = true,
        /// A heartbeat confirms revocations only of the newest revision.
        pub confirmations_name_their_revision: bool = true,
        /// A join that is repeated is the same join.
        pub repeated_joins_are_known: bool = true,
        /// Nothing of an epoch before the member's join counts.
        pub earlier_lives_are_void: bool = true,
        /// A commit counts only for the grant under which it was made (KIP-1251).
        pub commits_belong_to_a_grant: bool = true,
        /// A commit that comes late takes back no newer one.
        pub commits_keep_their_order: bool = true,
        /// Only the loss of a member's latest stream shortens its session.
        pub only_the_current_stream_counts: bool = true,
        /// Holding or resuming a member ends its epoch.
        pub earlier_streams_are_fenced: bool = true,
        /// A resumption that comes late does not replace a later one.
        pub streams_keep_their_order: bool = true,
    }
}

/// Numbers of a coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Session time-out unless the group or the member says otherwise.
    pub session: Duration,
    /// Rebalance time-out unless the group or the member says otherwise.
    pub rebalance: Duration,
    /// How long a member whose stream broke has to reconnect. Short enough for its partitions to move within 3 seconds.
    pub disconnect_grace: Duration,
    /// How long a group's members must not change before partitions are swapped between zones. For owners, it is a multiple.
    pub zone_settle: Duration,
    /// An undeclared group without a retention of its own is idle after this time without members. Kafka's groups then lose
    /// their offsets, and others can be [evicted](crate::Coordinator::idle_groups).
    pub offsets_retention: Duration,
    /// Members of one group.
    pub max_members: usize,
    /// Groups of one coordinator.
    pub max_groups: usize,
    /// Topics named by one subscription.
    pub max_topics: usize,
    /// Bytes of the metadata of a committed offset.
    pub max_metadata: usize,
    /// All on, outside of the model.
    pub rules: Rules,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            session: Duration::from_secs(45),
            rebalance: Duration::from_secs(60),
            disconnect_grace: Duration::from_secs(2),
            zone_settle: Duration::from_secs(60),
            offsets_retention: Duration::from_secs(7 * 24 * 3600),
            max_members: 1_000,
            max_groups: 1_000_000,
            max_topics: 1_000,
            max_metadata: 4_096,
            rules: Rules::default(),
        }
    }
}

/// The topics that a member subscribes to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscription {
    /// Topics by name; they need not exist yet.
    pub topics: BTreeSet<TopicName>,
    /// Subscribes to topics whose whole name matches this pattern.
    pub pattern: Option<String>,
}

/// A committed offset.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Committed {
    /// The offset of the next record to read.
    pub offset: i64,
    /// The partition's ownership epoch as known to the consumer; 0 = not provided.
    pub epoch: u64,
    /// Opaque metadata for the consumer's own use.
    pub metadata: String,
    /// When it was committed, ms since the Unix epoch.
    pub commit_ms: i64,
    /// Set by the coordinator. Not a part of these bytes: a record that has one is of another kind.
    #[serde(skip)]
    pub order: CommitOrder,
    /// Set if a mirror may replace it. Not a part of these bytes: the record of such an offset is of another kind.
    #[serde(skip)]
    pub copied: bool,
}

/// Identifies which of its owner's commits an offset comes from. Numbers from different grants are not comparable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitOrder {
    /// The epoch at which the member was granted the partition. Each grant of a partition has its own epoch.
    pub granted: u64,
    /// The highest commit number in this grant; 0 = no commit had a number.
    pub number: u64,
}

/// A member, as stored in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The instance ID of a static member, which identifies it across restarts.
    pub instance: Option<String>,
    /// Human-readable name and address.
    pub client: String,
    /// Generated by the member's process; 0 = not provided. For a member that can be resumed, it is the key.
    pub incarnation: u64,
    /// The process's join counter, ascending. It distinguishes a retried join from a new one.
    pub attempt: u64,
    /// The member's subscription.
    pub subscription: Subscription,
    /// Session timeout in ms.
    pub session_ms: u32,
    /// Rebalance timeout in ms.
    pub rebalance_ms: u32,
    /// The group epoch when the member joined. Anything from an earlier membership is invalid.
    pub joined_epoch: u64,
    /// The member's current epoch.
    pub epoch: u64,
    /// Incremented on every change to `assigned` or `revoking`.
    pub revision: u64,
    /// The target assignment.
    pub target: BTreeSet<PartitionId>,
    /// The assigned partitions, each with the epoch at which it was granted.
    pub assigned: BTreeMap<PartitionId, u64>,
    /// Revoked partitions that the member has not released yet, each with the epoch at which it was granted.
    pub revoking: BTreeMap<PartitionId, u64>,
    /// Set for a static member that left temporarily. Its partitions are reserved until its session expires.
    pub away: bool,
    /// Set for a member that uses Kafka's classic protocol. Not a part of these bytes: its record is of another kind.
    #[serde(skip)]
    pub classic: Option<Box<crate::classic::ClassicMember>>,
    /// The zone in which it reads. Not a part of these bytes: the record of a member with a zone is of another kind.
    #[serde(skip)]
    pub zone: Option<String>,
}

/// The durable part of a group: exactly what a replay of the log gives.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupState {
    /// Goes up with every change of members, subscriptions, topics or target.
    pub epoch: u64,
    /// Since when it has no members, ms since the Unix epoch; `None` while it has some.
    pub empty_since_ms: Option<i64>,
    /// Topics with the partition counts that the targets were made from.
    pub topics: BTreeMap<TopicId, u32>,
    /// Set if its members, or its last ones, use Kafka's classic protocol.
    pub classic: Option<crate::classic::ClassicGroup>,
    /// Its members.
    pub members: BTreeMap<MemberId, Member>,
    /// Committed offsets.
    pub offsets: BTreeMap<PartitionId, Committed>,
    /// What was declared of it.
    pub declared: Declaration,
    /// The offsets of unfinished transactions, by producer id.
    pub staged: BTreeMap<i64, Staged>,
    /// Read them with [`Self::note`].
    pub notes: BTreeMap<PartitionId, crate::PartitionNote>,
    /// What it remembers of earlier members.
    pub history: crate::History,
}

/// The offsets that an unfinished transaction has staged for a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Staged {
    /// The epoch of the transaction's producer.
    pub producer_epoch: i16,
    /// The transaction's number.
    pub number: u64,
    /// When it last staged offsets, in ms since the Unix epoch.
    pub staged_ms: i64,
    /// What a commit makes the committed offsets.
    pub offsets: BTreeMap<PartitionId, Committed>,
}

/// The group settings declared by an object such as a ConsumerGroup. An undeclared group has an empty declaration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declaration {
    /// The owner's claim, or `None` if the group was never claimed or the claim was released.
    pub claim: Option<Claim>,
    /// The topics that the group reads.
    pub topics: BTreeSet<TopicName>,
    /// Declared resets that were executed, oldest first. Only the latest 32 ([`MAX_RESETS`]) are kept.
    pub resets: Vec<ResetDone>,
}

impl Declaration {
    /// Whether offsets are kept indefinitely unless the group's configuration sets a retention. The topics stay when a claim is
    /// released, so this also holds for a group whose object was deleted with `Retain`.
    pub(crate) fn keeps_offsets(&self) -> bool {
        self.claim.is_some() || !self.topics.is_empty()
    }
}

/// Declared resets that a group remembers.
pub const MAX_RESETS: usize = 32;

/// A declared reset that was executed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResetDone {
    /// The reset ID. Each ID is executed once.
    pub id: String,
    /// The requested reset target, in human-readable form.
    pub to: String,
    /// When the reset was executed, in ms since the Unix epoch.
    pub at_ms: i64,
}

/// A group with what is derived and volatile.
#[derive(Clone, Debug, Default)]
pub struct Group {
    /// What stands in the log.
    pub state: GroupState,
    /// Who has a partition assigned or is revoking it.
    pub(crate) owners: BTreeMap<PartitionId, MemberId>,
    /// The partitions that members which use Kafka's consumer protocol may still be reading.
    pub(crate) may_hold: BTreeMap<MemberId, BTreeSet<PartitionId>>,
    /// Liveness of members.
    pub(crate) alive: BTreeMap<MemberId, Alive>,
    /// The members that wait to be resumed.
    pub(crate) held: BTreeMap<MemberId, crate::ops::Held>,
    /// For each partition, the crashes at the offset of the latest one.
    pub(crate) crashes: BTreeMap<PartitionId, crate::Crashes>,
    /// The partitions in which the current edit has found a crash with a single record.
    pub(crate) crashed: Vec<PartitionId>,
    pub(crate) config: Option<Arc<GroupConfig>>,
    /// The zones that members named before the owners' were known. Kafka's clients name theirs only once.
    pub(crate) early_zones: BTreeMap<MemberId, String>,
    /// When to look for swaps that bring partitions into their owners' zones.
    pub(crate) repair_at: Option<Duration>,
    /// The current epoch only makes such swaps, so its revocations come in steps.
    pub(crate) is_repairing: bool,
}

/// Liveness of one member.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Alive {
    /// Not heard until then: removed.
    pub(crate) expires: Duration,
    /// Revocations not confirmed until then: removed.
    pub(crate) confirm_until: Option<Duration>,
    /// The stream that the member opened last.
    pub(crate) stream: Option<crate::StreamId>,
}

/// What a member is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// The group.
    pub group: GroupName,
    /// The member.
    pub member: MemberId,
    /// Its epoch.
    pub epoch: u64,
    /// Revision of this assignment.
    pub revision: u64,
    /// What it has, with the epoch at which it got it.
    pub assigned: Vec<(PartitionId, u64)>,
    /// What it has to give up: stop, commit, then confirm.
    pub revoking: Vec<(PartitionId, u64)>,
    /// Its session time-out, ms.
    pub session_ms: u32,
    /// Its rebalance time-out, ms.
    pub rebalance_ms: u32,
    /// The configured start in partitions without a committed offset.
    pub start_at: Option<StartAt>,
    /// Where earlier members have crashed in its partitions.
    pub crashes: Vec<crate::Crashes>,
    /// The records on which the group fails in its partitions.
    pub failing: Vec<(PartitionId, crate::FailingRecord)>,
}

/// A group in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// Its name.
    pub name: GroupName,
    /// Its epoch.
    pub epoch: u64,
    /// Number of members.
    pub members: usize,
    /// Whether every member has what it shall have.
    pub settled: bool,
    /// Number of committed offsets.
    pub offsets: usize,
    /// How partitions are shared out.
    pub assignor: Assignor,
    /// Whose it is.
    pub claim: Option<Claim>,
}

impl Group {
    /// Its assignor.
    #[must_use]
    pub fn assignor(&self) -> Assignor {
        self.config.as_ref().map_or(Assignor::default(), |c| c.assignor)
    }

    /// Whether every member has what it shall have, and nothing else.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        if let Some(classic) = &self.state.classic {
            return matches!(classic.phase, crate::classic::Phase::Empty | crate::classic::Phase::Stable);
        }
        self.state.members.values().all(|m| {
            m.epoch == self.state.epoch && m.revoking.is_empty() && m.assigned.keys().eq(m.target.iter())
        })
    }
}
