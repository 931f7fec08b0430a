//! Answers to commands.

use serde::{Deserialize, Serialize};

use crate::{
    Epoch, GroupRecord, LedgerId, LedgerRecord, LedgerState, PartitionRecord, SessionId, TopicRecord, Version,
};

/// The result of an applied command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// Success, with no data.
    Done,
    /// `OpenSession`.
    Session {
        /// The session.
        session: SessionId,
        /// The cluster.
        cluster: crate::ClusterId,
        /// The next ledger ID that the quorum would allocate. A bookie uses it as its first-touch mark (R27).
        next_ledger: LedgerId,
        /// The state in which a bookie serves.
        state: crate::BookieState,
    },
    /// `BookieBoot`.
    BookieBoot {
        /// The cluster, to be written into the cookies.
        cluster: crate::ClusterId,
        /// Boot into limbo (R15, R16).
        limbo: bool,
        /// The UUID was declared lost. Before serving, the bookie fences every ledger that it holds and that is not OPEN. It
        /// also reads the ledger's record (R27) before the first normal add of this boot to any ledger (1.6).
        was_lost: bool,
    },
    /// `CreateTopic`, `AlterTopic`.
    Topic(TopicRecord),
    /// `Acquire`: the updated record or the rejection for each element.
    Acquired(Vec<Result<PartitionRecord, Rejection>>),
    /// `Release`, `TakeOver`, `Assign`: the result for each element.
    Each(Vec<Result<(), Rejection>>),
    /// `CreateLedger`, `ChangeEnsemble`, `StartRecovery`, `Close` and the repair commands: the updated record.
    Ledger(LedgerRecord),
    /// `Append`, `Roll`, `AdvanceLogStart`: the updated partition.
    Partition(PartitionRecord),
    /// `AllocateProducerIds`: the allocated range.
    ProducerIds {
        /// First id.
        first: i64,
        /// Number of IDs.
        count: u32,
    },
    /// `ConfigureGroup`: the updated record.
    Group(GroupRecord),
    /// `Control`.
    Control(super::ControlReply),
    /// `StartRecoveries`: the updated record or the rejection for each element.
    Ledgers(Vec<Result<LedgerRecord, Rejection>>),
    /// `Queues`.
    Queues {
        /// The revision of the command. A mirror at this revision shows its effect, or what was in its way.
        revision: crate::Revision,
        /// The result for each element.
        results: Vec<Result<(), Rejection>>,
    },
}

/// The reason why a command was rejected. A rejected command changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// The session is not live. The sender cannot know the outcome of the session's earlier requests.
    #[error("the session has expired")]
    SessionExpired,
    /// The request ID is older than the results that the quorum retains for this session, so it is unknown whether the request
    /// was executed (R9).
    #[error("the outcome of this request is no longer known")]
    OutcomeUnknown,
    /// The cluster has no id yet.
    #[error("the cluster is not initialised")]
    NotInitialised,
    /// The request has another cluster's ID.
    #[error("the request is for cluster {named}, but this is cluster {have}")]
    WrongCluster {
        /// The ID of this cluster.
        have: crate::ClusterId,
        /// The ID in the request.
        named: crate::ClusterId,
    },
    /// The record does not exist.
    #[error("{what} does not exist")]
    NotFound {
        /// Kind and id.
        what: String,
    },
    /// The name is taken.
    #[error("{what} already exists")]
    Exists {
        /// Kind and name.
        what: String,
    },
    /// The sender does not hold the epoch. The only rejection that means "not owner".
    #[error("the request has a stale epoch; the current epoch is {current}")]
    EpochMismatch {
        /// The current epoch.
        current: Epoch,
    },
    /// The record has changed. Read it again and retry.
    #[error("the request has a stale version; the current version is {current}")]
    VersionMismatch {
        /// The current version.
        current: Version,
    },
    /// The ledger is not in the state that the command requires.
    #[error("ledger {ledger} is {state:?}")]
    LedgerState {
        /// The ledger.
        ledger: LedgerId,
        /// Its state.
        state: LedgerState,
    },
    /// The ledger is already CLOSED with a different end. CLOSED is final.
    #[error("ledger {ledger} is already closed at a different entry")]
    OtherEnd {
        /// The ledger.
        ledger: LedgerId,
    },
    /// The previous owner still holds the partition, or it is assigned to another broker.
    #[error("not available: {why}")]
    NotAvailable {
        /// The reason.
        why: String,
    },
    /// A newly chosen bookie is not eligible because of its state or limbo count.
    #[error("bookie {bookie} cannot be used: {why}")]
    BookieNotEligible {
        /// The bookie.
        bookie: crate::BookieId,
        /// The reason.
        why: String,
    },
    /// A precondition failed that has no variant of its own.
    #[error("conflict: {why}")]
    Conflict {
        /// The precondition that failed.
        why: String,
    },
    /// A field has an invalid value.
    #[error("{field}: {why}")]
    Invalid {
        /// The field.
        field: String,
        /// The allowed values.
        why: String,
    },
    /// Another operator acquired the epoch.
    #[error("the operator epoch is {current}, acquired by {holder}")]
    StaleOperatorEpoch {
        /// The current operator epoch.
        current: u64,
        /// The current holder.
        holder: String,
    },
    /// The topic belongs to another owner, or it exists and may not be adopted.
    #[error("{why}")]
    Claimed {
        /// The current claim, or `None` if the topic exists but is unclaimed.
        holder: Option<crate::Claim>,
        /// The topic and the reason for the conflict.
        why: String,
    },
    /// The topic is a tombstone.
    #[error("{why}")]
    Tombstoned {
        /// The topic, who deleted it and when it will be purged.
        why: String,
    },
    /// The cluster's feature level does not allow the command.
    #[error("this requires feature level {needed}, but the cluster is at level {level}")]
    FeatureLevel {
        /// The required level.
        needed: u32,
        /// The current level.
        level: u32,
    },
    /// A tenant would exceed a limit. From feature level 14.
    #[error("{why}")]
    TenantLimit {
        /// The tenant, its limit and its current use.
        why: String,
    },
    /// The topic is read-only or a mirror topic. From feature level 15.
    #[error("{why}")]
    ReadOnly {
        /// The topic, and what makes it writable.
        why: String,
    },
    /// The quorum was restored, and waits for its ledgers to be rebuilt. The command can be retried. From feature level 17.
    #[error("the metadata is being rebuilt from the bookies; see `tidemill admin rebuild status`")]
    Rebuilding,
    /// The command would delete a protected topic or queue, or its records. From feature level 18.
    #[error("{why}")]
    Protected {
        /// What is protected, and how to lift that.
        why: String,
    },
}
