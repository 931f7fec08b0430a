//! Commands (ledger protocol 1.8, metadata page). Each is atomic; a rejected one changes nothing.

use serde::{Deserialize, Serialize};

use crate::{
    BookieId, BookieState, ClusterId, EntryId, EntryRange, Epoch, Fragment, GroupConfig, GroupName,
    Incarnation, LanePosition, LedgerId, MemberId, MemberRole, Offset, PartitionId, RequestId, SessionId,
    TopicConfig, TopicId, TopicName, Version,
    member::Endpoint,
    meta::{Compaction, ControlCommand, FinishRepair, ForceClose, StartRepair},
};

/// Most elements of a batch command.
pub const MAX_BATCH: usize = 1_000;

/// A command and its sender. A retry uses the same session and request ID and gets the response of the first attempt (R9).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The sender's session. [`SessionId::NONE`] is allowed only for `Init`, `BookieBoot`, `OpenSession`, `EndSession`, an
    /// operator's `SetMemberState` (to start or end a drain) and `AcquireOperatorEpoch`, and the quorum leader's own commands.
    pub session: SessionId,
    /// Unique within the session, increasing.
    pub request: RequestId,
    /// The command to apply.
    pub command: Command,
}

/// A command that changes the metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// The first command of a cluster. Rejected if an ID is already set, but repeating it with the same ID succeeds.
    Init {
        /// The newly generated cluster ID.
        cluster: ClusterId,
    },
    /// Step two of a bookie's boot: records the pending incarnation (R16). Creates the member if it is new.
    BookieBoot(BookieSpec),
    /// Opens a session. For a bookie, this is also the last step of its boot. Repeating it with the same member and incarnation
    /// returns the same session. Another incarnation is rejected with `Conflict` while that session is live, so it has to wait
    /// for the session to expire.
    OpenSession(MemberSpec),
    /// Closes the sender's session gracefully and releases the partitions that it owns.
    CloseSession,
    /// Proposed by the leader. Ends a session that was not renewed in time. Has no effect unless the member still has that
    /// session.
    ExpireSession {
        /// The session.
        session: SessionId,
        /// Its member.
        member: MemberId,
    },
    /// Proposed by the leader. Advances quorum time.
    Tick {
        /// Median of the members' clocks, in ms since the Unix epoch. The stored value never decreases.
        wall_ms: i64,
        /// Set if time advanced by more than twice the monotonic time since the last tick, or if this is a leader's first tick.
        jump: bool,
    },
    /// Proposed by the leader, at most once per second. Records the bookies' synced positions and free space (R16).
    ReportBookies(Vec<BookieReport>),
    /// Changes a bookie's state. The allowed transitions are listed under "Bookie states" in docs/protocol/metadata.md.
    SetMemberState {
        /// The member.
        member: MemberId,
        /// The desired state.
        state: BookieState,
        /// Whether a restart is announced (R28).
        restarting: bool,
    },
    /// Creates a topic with its partitions.
    CreateTopic {
        /// Name.
        name: TopicName,
        /// Partition count, 1..=100 000.
        partitions: u32,
        /// Configuration.
        config: TopicConfig,
    },
    /// Adds partitions to a topic or changes its configuration.
    AlterTopic {
        /// The topic.
        topic: TopicId,
        /// The expected version, if the change is conditional.
        version: Option<Version>,
        /// The new partition count, which must be at least the current count.
        partitions: Option<u32>,
        /// New configuration.
        config: Option<TopicConfig>,
    },
    /// Deletes a topic. Its name is available again immediately, and its partitions and ledger records are removed.
    #[non_exhaustive]
    DeleteTopic {
        /// The topic.
        topic: TopicId,
    },
    /// Proposed by the leader. Stores the planner's assignments.
    Assign(Vec<Assignment>),
    /// Takes ownership of partitions for the sender's broker. Each must be assigned to that broker, and the previous owner must
    /// have released it or lost its session. Each element is validated independently.
    Acquire(Vec<AcquireItem>),
    /// Releases ownership of partitions. Each element is validated independently.
    Release(Vec<Release>),
    /// Creates a ledger for a partition in an epoch. `Append`, `Roll` or `TakeOver` then links it into the chain.
    CreateLedger(CreateLedger),
    /// Stores a writer's ensemble change (1.4).
    ChangeEnsemble(EnsembleChange),
    /// Moves a ledger from OPEN to IN_RECOVERY (1.6 step 1). Also succeeds if the ledger is already IN_RECOVERY.
    StartRecovery {
        /// The ledger.
        ledger: LedgerId,
        /// The expected ledger version.
        version: Version,
    },
    /// Closes recovered ledgers and links their successors. Each element is validated independently.
    TakeOver(Vec<TakeOver>),
    /// Closes the healthy last ledger and links its successor.
    Roll(Roll),
    /// Closes a ledger without linking a successor. The owner closes an idle ledger with its epoch. The auditor or an
    /// administrator sends no epoch.
    Close {
        /// The ledger to close and its end.
        close: CloseLedger,
        /// The owner's epoch.
        epoch: Option<Epoch>,
    },
    /// Links a ledger after a CLOSED ledger, or as the first ledger of a chain.
    Append(Append),
    /// Advances the log start, for retention or to delete records.
    #[non_exhaustive]
    AdvanceLogStart {
        /// The partition.
        partition: PartitionId,
        /// The owner's epoch.
        epoch: Epoch,
        /// The new log start. Ledgers that are entirely below it are removed from the chain.
        to: Offset,
    },
    /// Allocates a range of producer IDs.
    AllocateProducerIds {
        /// Number of IDs, 1..=1 000 000.
        count: u32,
    },
    /// Removes the record of a ledger that is not in any chain and does not belong to its partition's current epoch.
    RemoveLedger {
        /// The ledger.
        ledger: LedgerId,
        /// The expected ledger version.
        version: Version,
    },
    /// Proposed by the auditor. Records a repair before any entry is copied (R23).
    StartRepair(StartRepair),
    /// Proposed by the auditor. Finishes the recorded repair atomically (R23).
    FinishRepair(FinishRepair),
    /// Proposed by the auditor after a check in which every member that is not lost responded. Clears `under` and `unchecked`
    /// on a CLOSED ledger (1.6).
    MarkChecked {
        /// The ledger.
        ledger: LedgerId,
        /// The expected ledger version.
        version: Version,
    },
    /// Creates or changes the configuration of a consumer group.
    ConfigureGroup {
        /// The group name.
        name: GroupName,
        /// The expected version, if the change is conditional. 0 requires that the group has no configuration yet.
        version: Option<Version>,
        /// New configuration.
        config: GroupConfig,
    },
    /// Deletes the configuration of a consumer group. Its committed offsets are kept.
    #[non_exhaustive]
    RemoveGroup {
        /// The group name.
        name: GroupName,
        /// The expected version, if the change is conditional.
        version: Option<Version>,
    },
    /// Ends a session immediately instead of when its TTL expires. Sent by the supervisor that started the process and can
    /// prove that it has exited. Has no effect unless the member still has that session and that incarnation opened it, so it
    /// never affects a running process.
    EndSession {
        /// The session.
        session: SessionId,
        /// Its member.
        member: MemberId,
        /// The incarnation that is proven to have exited.
        incarnation: Incarnation,
    },
    /// Applies desired state or performs another action that operators need.
    Control(ControlCommand),
    /// `StartRecovery` for many ledgers, sent by a broker that takes over many partitions. Each element is validated
    /// independently. Requires feature level 4.
    StartRecoveries(Vec<RecoveryStart>),
    /// A key compaction step for one partition, sent by its owner (2.7). Requires feature level 5.
    Compact(Compaction),
    /// Proposed by the leader. Revokes data partitions from a broker whose process has exited, before its session ends.
    /// Requires feature level 6.
    Evict(Eviction),
    /// A forced close, sent by an administrator (1.6). Requires feature level 7.
    ForceClose(ForceClose),
    /// Tiered storage. Requires feature level 9.
    Tier(super::TierCommand),
    /// Removes all ledgers of a partition whose records are all deleted. The owner sends it on full disks, where the last ledger
    /// cannot get a successor. Requires feature level 9.
    DropChain {
        /// The partition.
        partition: PartitionId,
        /// The owner's epoch.
        epoch: Epoch,
        /// The last ledger, which must be CLOSED, have records and end at the log start.
        last: LedgerId,
    },
    /// A step of a restore. Requires feature level 9.
    Restore(crate::restore::RestoreCommand),
    /// Creates and deletes queues. Each element is validated independently. Requires feature level 13.
    Queues(Vec<super::QueueChange>),
    /// Makes a partition that was never written start at an offset other than 0. A mirror's owner sends it before the first
    /// copy. Requires feature level 15.
    SetLogStart {
        /// The partition. Its chain must be empty, and its log start 0 or `to`.
        partition: PartitionId,
        /// The owner's epoch.
        epoch: Epoch,
        /// The log start, and the base offset of the first ledger.
        to: Offset,
    },
    /// `AdvanceLogStart` for a user's truncation, which is rejected if the topic is protected. Requires feature level 18.
    #[non_exhaustive]
    DeleteRecords {
        /// The partition.
        partition: PartitionId,
        /// The owner's epoch.
        epoch: Epoch,
        /// The new log start.
        to: Offset,
    },
}

/// Partitions to revoke from the session that owns them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Eviction {
    /// The session.
    pub session: SessionId,
    /// Its broker.
    pub broker: MemberId,
    /// The partitions, from data topics only. Partitions of internal topics are released when the session ends.
    pub partitions: Vec<PartitionId>,
}

/// One ledger of a `StartRecoveries`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryStart {
    /// The ledger.
    pub ledger: LedgerId,
    /// The expected ledger version.
    pub version: Version,
}

/// Report of one bookie, taken from its renewals.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BookieReport {
    /// The bookie.
    pub bookie: BookieId,
    /// Its session.
    pub session: SessionId,
    /// Synced positions per lane.
    pub lanes: Vec<LanePosition>,
    /// Free bytes.
    pub free_bytes: u64,
}

/// The information that a bookie reports when it boots (R16).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BookieSpec {
    /// The cluster ID in its cookies, or `None` if its disks are empty.
    pub cluster: Option<ClusterId>,
    /// The bookie's UUID. The bookie generates it if all its disks are empty (R15).
    pub id: BookieId,
    /// Human-readable name.
    pub name: String,
    /// The incarnation that the last completed boot wrote to the cookies, or `None` on the first boot.
    pub last_incarnation: Option<Incarnation>,
    /// The pending incarnation, generated for this boot.
    pub incarnation: Incarnation,
    /// Lanes with the positions recovered from disk.
    pub lanes: Vec<LanePosition>,
    /// Whether the bookie detected data loss itself: a corrupt commit group in the middle, a lost lane or a missing segment.
    pub found_loss: bool,
}

/// The information that a process reports when it opens its session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberSpec {
    /// The cluster that it belongs to, or `None` if it does not know yet (brokers).
    pub cluster: Option<ClusterId>,
    /// Identity.
    pub id: MemberId,
    /// Role.
    pub role: MemberRole,
    /// Human-readable name.
    pub name: String,
    /// The incarnation of this boot.
    pub incarnation: Incarnation,
    /// The address that it listens on.
    pub endpoint: Endpoint,
    /// Failure zone.
    pub zone: String,
    /// Free bytes (bookies only).
    pub free_bytes: u64,
    /// Start as `Ro` because disk usage is above the high-water mark (bookies only).
    pub read_only: bool,
}

/// The planner's assignment for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The partition.
    pub partition: PartitionId,
    /// The desired owner.
    pub broker: Option<MemberId>,
}

/// One partition of an `Acquire`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcquireItem {
    /// The partition.
    pub partition: PartitionId,
    /// The epoch that the sender last saw. The element is rejected if another `Acquire` was applied since.
    pub seen: Epoch,
}

/// One partition of a `Release`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    /// The partition.
    pub partition: PartitionId,
    /// The epoch to release.
    pub epoch: Epoch,
}

/// A new ledger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateLedger {
    /// The partition that the ledger is created for.
    pub partition: PartitionId,
    /// The partition's epoch, which must be current and held by the sender.
    pub epoch: Epoch,
    /// E = Qw bookies, all `rw`.
    pub ensemble: Vec<BookieId>,
    /// The ack quorum, Qa.
    pub ack_quorum: u8,
}

/// A writer's ensemble change (1.4 step 3).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnsembleChange {
    /// The ledger.
    pub ledger: LedgerId,
    /// The expected ledger version.
    pub version: Version,
    /// First entry of the new fragment: LAC + 1 when the command is sent.
    pub first_entry: EntryId,
    /// The complete new ensemble, with the same length as the old one.
    pub ensemble: Vec<BookieId>,
    /// The `(index, uuid)` pairs to replace. Each bookie must still be at that index.
    pub replaced: Vec<(u8, BookieId)>,
    /// Entries of the previous fragment that are stored on fewer than Qw bookies.
    pub under: Vec<EntryRange>,
}

/// The part of `Close`, `Roll` and `TakeOver` that closes a ledger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CloseLedger {
    /// The ledger.
    pub ledger: LedgerId,
    /// The expected ledger version.
    pub version: Version,
    /// Last entry, or [`EntryId::NONE`].
    pub last_entry: EntryId,
    /// Cumulative length at the last entry.
    pub length: u64,
    /// Number of records in the ledger's `data` entries.
    pub records: u64,
    /// Recovery only: the complete list of fragments, with the ensembles that recovery used (R8). An empty list keeps the
    /// current fragments.
    pub fragments: Vec<Fragment>,
    /// `under` ranges to add to the fragments that contain them.
    pub under: Vec<EntryRange>,
    /// Limbo counts of the bookies that are new in `fragments`, as observed when they were chosen (R8).
    pub limbo_counts: Vec<(BookieId, u32)>,
}

/// The part of a command that links a ledger: the successor (L') and its base offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkLedger {
    /// The successor ledger (L').
    pub ledger: LedgerId,
    /// The base offset: the previous ledger's base offset plus its `records`.
    pub base_offset: Offset,
}

/// Takeover of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeOver {
    /// The partition.
    pub partition: PartitionId,
    /// The sender's epoch.
    pub epoch: Epoch,
    /// The recovered last ledger.
    pub close: CloseLedger,
    /// The successor ledger (L'), if it is to be linked immediately.
    pub append: Option<LinkLedger>,
}

/// Roll of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roll {
    /// The partition.
    pub partition: PartitionId,
    /// The sender's epoch.
    pub epoch: Epoch,
    /// The healthy last ledger.
    pub close: CloseLedger,
    /// The successor ledger (L').
    pub append: LinkLedger,
}

/// Links the first ledger after a close.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Append {
    /// The partition.
    pub partition: PartitionId,
    /// The sender's epoch.
    pub epoch: Epoch,
    /// The last ledger of the chain, which must be CLOSED, or `None` if the chain is empty (M22).
    pub prev: Option<LedgerId>,
    /// The successor ledger (L').
    pub append: LinkLedger,
}
