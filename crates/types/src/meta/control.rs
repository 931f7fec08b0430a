//! Declared wishes and what operators need: one command, one reply, one query and one answer, each with variants of its own.

use serde::{Deserialize, Serialize};

use super::Rejection;
use crate::{
    Claim, MemberId, OperatorEpoch, TopicConfig, TopicControl, TopicId, TopicName, TopicRecord, Version,
};

/// A control command. If it carries an operator epoch, it is rejected unless that epoch is current.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlCommand {
    /// The sender's operator epoch, or `None` if the sender is not an operator.
    pub epoch: Option<u64>,
    /// The action to perform.
    pub action: ControlAction,
}

/// The action of a control command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControlAction {
    /// Increments the operator epoch.
    AcquireOperatorEpoch {
        /// Human-readable name of the new holder, 1..=253 bytes.
        holder: String,
    },
    /// Creates or updates topics to match their desired state. Each element is validated independently.
    ApplyTopics(Vec<TopicWish>),
    /// Turns topics into tombstones and releases their claims. Each element is validated independently.
    TombstoneTopics(Vec<TopicDeletion>),
    /// Restores tombstoned topics if the tombstones still match the references. Each element is validated independently.
    RestoreTopics(Vec<TombstoneRef>),
    /// Removes tombstones and their data if the tombstones still match the references. Each element is validated independently.
    PurgeTopics(Vec<TombstoneRef>),
    /// Releases claims.
    ReleaseClaims(Vec<ClaimRelease>),
    /// Announces a bookie's restart (R28), or cancels the announcement.
    AnnounceRestart {
        /// The bookie.
        member: MemberId,
        /// Whether the bookie is restarting.
        restarting: bool,
    },
    /// Raises the feature level. Only the leader proposes it, after every voter has confirmed that it supports the level.
    RaiseFeatureLevel {
        /// The new level.
        level: u32,
    },
    /// Checks the epoch and does nothing else.
    CheckEpoch,
    /// Replaces the addresses of a broker's listeners, and gives the broker a numeric id if it has none. Requires feature
    /// level 9.
    AdvertiseListeners {
        /// The broker's live session.
        session: crate::SessionId,
        /// The address of each listener, by name.
        addresses: std::collections::BTreeMap<String, crate::Endpoint>,
    },
    /// Stores a user. Its `version` must be that of the stored record, or 0 for a new user. Requires feature level 10.
    PutUser(Box<crate::user::UserRecord>),
    /// Deletes a user. Requires feature level 10.
    DeleteUser {
        /// The user.
        name: crate::user::UserName,
        /// The version of its record.
        version: u64,
    },
    /// Remembers the URL that the cluster offloads to, or forgets it if no ledger is stored there. Requires feature level 12.
    SetBucket(Option<String>),
    /// Changes exchanges and bindings. Each element is validated independently. Requires feature level 13.
    ChangeRouting(Vec<super::RoutingChange>),
    /// Changes tenants, or reports what they use. Requires feature level 14.
    ChangeTenants(crate::tenant::TenantChange),
    /// Changes a mirror or its topics. Requires feature level 15.
    ChangeMirror {
        /// The mirror's name.
        name: String,
        /// The change.
        change: crate::mirror::MirrorChange,
    },
    /// Stores the node that a bookie runs on. Requires feature level 16.
    SetNode {
        /// The bookie.
        bookie: MemberId,
        /// The incarnation of its latest boot, which may still be pending.
        incarnation: crate::Incarnation,
        /// The node, at most 253 bytes; empty when unknown.
        node: String,
    },
    /// Changes the schema registry. Requires feature level 16.
    ChangeSchemas(Box<crate::schema::SchemaChange>),
    /// `ApplyTopics` that can also change a topic which stays protected. Each element may name the topic and the version for
    /// which the sender has checked that the change deletes no records. Requires feature level 18.
    ApplyCheckedTopics(Vec<(TopicWish, Option<(TopicId, Version)>)>),
    /// Stores whether a bookie's disk hangs. Only the leader proposes it. Requires feature level 18.
    SetStalled {
        /// The bookie.
        bookie: MemberId,
        /// The session in which it reported its disk, which must still be live.
        session: crate::SessionId,
        /// Whether the disk hangs.
        stalled: bool,
    },
    /// Lowers the quorum's time, and the stamps that are later than the new time. Requires feature level 19.
    LowerTime {
        /// The time on which the clocks agree, in ms since the Unix epoch. If the quorum's time is not later, nothing changes.
        wall_ms: i64,
    },
    /// Stores whether the cluster requires credentials. Requires feature level 20.
    SetClientAccess {
        /// The value that the sender has read, if it must not replace another one.
        from: Option<super::ClientAccess>,
        /// `Open` or `Closed`.
        to: super::ClientAccess,
    },
    /// Changes the marks of a topic that has grown. Requires feature level 20.
    ChangeMarks {
        /// The topic.
        topic: TopicId,
        /// The change.
        change: crate::growth::MarkChange,
    },
}

/// The policy for a topic that already exists and is unclaimed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Adoption {
    /// Fail with a conflict.
    Fail,
    /// Claim the topic if it matches the desired state.
    IfMatches,
    /// Claim the topic and update it.
    Take,
}

/// The desired state of a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicWish {
    /// Name.
    pub name: TopicName,
    /// Partition count.
    pub partitions: u32,
    /// The complete configuration.
    pub config: TopicConfig,
    /// The requester's claim on the topic.
    pub claim: Option<Claim>,
    /// The adoption policy for an existing, unclaimed topic.
    pub adoption: Adoption,
}

/// A topic to be deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TopicDeletion {
    /// Name.
    pub name: TopicName,
    /// Delete only if this UID holds the claim. With `None`, delete only if the topic is unclaimed.
    pub uid: Option<String>,
    /// How long the data is kept, ms.
    pub purge_after_ms: i64,
}

/// A reference to one specific tombstone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TombstoneRef {
    /// The topic.
    pub topic: TopicId,
    /// Version of its control record.
    pub version: Version,
    /// For a purge: purge only if the tombstone's purge time has passed.
    pub due: bool,
}

/// A claim to release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimRelease {
    /// The topic.
    pub name: TopicName,
    /// UID of the claim holder.
    pub uid: String,
}

/// The response to a control command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControlReply {
    /// `AcquireOperatorEpoch`.
    Epoch(OperatorEpoch),
    /// `ApplyTopics`: the result for each topic.
    Applied(Vec<Result<TopicApplied, Rejection>>),
    /// `TombstoneTopics`: the result for each deletion.
    Tombstoned(Vec<Result<TopicTombstoned, Rejection>>),
    /// `RestoreTopics`, `PurgeTopics`: the result for each element.
    Each(Vec<Result<(), Rejection>>),
    /// `ReleaseClaims`: whether each claim was released.
    Released(Vec<bool>),
    /// `RaiseFeatureLevel`: the current level.
    FeatureLevel(u32),
    /// `AnnounceRestart`, `CheckEpoch`, `AdvertiseListeners`, `PutUser`, `DeleteUser`, `ChangeTenants`.
    Done,
    /// `ChangeRouting`.
    Routing {
        /// The revision of the command. A mirror at this revision shows its effect, or what was in its way.
        revision: crate::Revision,
        /// The result for each element.
        results: Vec<Result<super::RoutingDone, Rejection>>,
    },
    /// `ChangeMirror` with `Put`, `Resync` or `SetSourceCluster`.
    Mirror(Box<crate::mirror::MirrorApplied>),
}

/// The action taken to reach a topic's desired state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TopicDone {
    /// The topic was created.
    Created,
    /// Partitions, configuration or claim changed.
    Changed,
    /// The topic already matched the desired state.
    Unchanged,
    /// The topic was restored from a tombstone.
    Undeleted,
}

/// The result of applying a topic's desired state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicApplied {
    /// The action taken.
    pub done: TopicDone,
    /// The topic before the change, unless it was created.
    pub before: Option<TopicRecord>,
    /// The topic after the change.
    pub topic: TopicRecord,
    /// The claim and tombstone after the change.
    pub control: TopicControl,
}

/// The result of a deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "an answer is sent once and not kept")]
pub enum TopicTombstoned {
    /// The topic is now a tombstone, or already was one (`news` is false).
    Tombstone {
        /// The topic.
        topic: TopicRecord,
        /// The control record, which contains the tombstone.
        control: TopicControl,
        /// Whether this command created the tombstone.
        news: bool,
    },
    /// No such topic.
    Absent,
    /// The topic is claimed by another owner, or is unclaimed.
    NotHolder(Option<Claim>),
}

/// A control query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControlQuery {
    /// The operator epoch.
    Operator,
    /// Topics with claims and tombstones, in order of id.
    Topics {
        /// Start after this topic.
        after: Option<TopicId>,
        /// Maximum number of results, 1..=10 000.
        limit: u32,
    },
    /// Topics by name, at most 1 000. Topics that do not exist are omitted.
    TopicsNamed(Vec<TopicName>),
    /// A dry run: returns the result that the command would have now, and changes nothing.
    Try(Box<ControlCommand>),
    /// The conditions in the metadata that would make it unsafe to stop a bookie.
    BookieStanding(MemberId),
    /// The ids and listener addresses of brokers.
    Listeners,
    /// One user.
    User(crate::user::UserName),
    /// A page of users, in order of name.
    Users {
        /// Start after this user.
        after: Option<crate::user::UserName>,
        /// Return no users if the table has this version.
        unless_version: Option<u64>,
    },
    /// The cluster's bucket. Requires feature level 12.
    Bucket,
    /// The tenant with this name, or all tenants. Requires feature level 14.
    Tenants(Option<String>),
    /// A page of the mirrors and their topics. Requires feature level 15.
    Mirrors {
        /// Start after this topic.
        after: Option<TopicId>,
        /// Return an empty page if the table has this version.
        unless_version: Option<Version>,
    },
    /// How far a partition is reverted. Requires feature level 16.
    RevertCursor(crate::PartitionId),
    /// The rows of the schema registry after a position. Requires feature level 16.
    Schemas(crate::schema::SchemaPosition),
    /// A page of the users as they were when the feature level reached 17, without their credentials. Requires that level.
    UsersAtUpgrade {
        /// Start after this user.
        after: Option<crate::user::UserName>,
        /// Return no users if the copy has this version.
        unless_version: Option<u64>,
    },
    /// The count of the replicas that are on live bookies. A quorum of 0.6.0 refuses it.
    Replicas,
    /// Whether the cluster requires credentials. Requires feature level 20.
    ClientAccess,
}

/// The response to a control query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControlAnswer {
    /// `Operator`.
    Operator(OperatorEpoch),
    /// `Topics`, `TopicsNamed`.
    Topics(Vec<(TopicRecord, Option<TopicControl>)>),
    /// `Try`.
    Tried(Result<ControlReply, Rejection>),
    /// `BookieStanding`; `None`: no such bookie.
    BookieStanding(Option<BookieStanding>),
    /// `Listeners`.
    Listeners(Vec<crate::BrokerListeners>),
    /// `User`; `None`: no such user.
    User(Option<Box<crate::user::UserRecord>>),
    /// `Users`, `UsersAtUpgrade`.
    Users(crate::user::UserPage),
    /// `Bucket`.
    Bucket(crate::tier::KnownBucket),
    /// `Tenants`, in order of name.
    Tenants(Vec<crate::tenant::TenantStatus>),
    /// `Mirrors`.
    Mirrors(crate::mirror::MirrorPage),
    /// `RevertCursor`; `None`: no revert has reached the partition.
    RevertCursor(Option<Box<crate::mirror::revert::RevertCursor>>),
    /// `Schemas`.
    Schemas(crate::schema::SchemaPage),
    /// `Replicas`.
    Replicas(crate::replicas::ReplicaCount),
    /// `ClientAccess`.
    ClientAccess(super::ClientAccess),
}

/// Counts from the ledger records about a bookie and its peers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BookieStanding {
    /// Fragments and repairs that refer to this bookie.
    pub named: u64,
    /// Ledgers with under-replicated entries, cluster-wide.
    pub under: u64,
    /// Ledgers that are unchecked after a recovery, cluster-wide.
    pub unchecked: u64,
    /// Repairs in progress, cluster-wide.
    pub repairs: u64,
    /// Ledgers in recovery.
    pub in_recovery: u64,
    /// Ledgers, cluster-wide, that refer to another bookie that is in limbo, lost or not live.
    pub with_dead: u64,
    /// Other bookies that are live and eligible for new fragments.
    pub other_writable: u64,
    /// The largest replication factor of any topic.
    pub largest_copies: u64,
}
