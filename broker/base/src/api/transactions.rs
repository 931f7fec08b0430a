//! Transactions.
//!
//! A transactional write is an ordinary produce request whose batches have the transactional attribute and the current
//! [`Producer`]. Sequence numbers start at 0 in every epoch. The partition finds the coordinator from the producer id.

use serde::{Deserialize, Serialize};
use tidemill_group::{Committed, MemberId};
pub use tidemill_transaction::{
    AbortReason, Connection, Decision, Flow, Isolation, Producer, TRANSACTIONS_TOPIC, TransactionOutcome,
    TransactionState, TransactionalId,
};
use tidemill_types::{GroupName, Offset};

use super::groups::PartitionRef;

/// Starts a producer for a transactional id, and fences earlier ones.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InitTransactions {
    /// The transactional id.
    pub id: TransactionalId,
    /// How its transactions are delimited.
    pub flow: Flow,
    /// How long a transaction may stay open; `None` selects 60 seconds. At most 15 minutes.
    pub timeout_ms: Option<u32>,
    /// Set by a running producer that needs a new epoch. The request then fails if another producer has taken over.
    pub current: Option<Producer>,
}

/// Commits or aborts a transaction. Repeating the request returns the same result.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EndTransaction {
    /// The transactional id.
    pub id: TransactionalId,
    /// The producer id and epoch of the transaction.
    pub producer: Producer,
    /// How it ends.
    pub decision: Decision,
    /// Also wait, for a few seconds at most, until consumers can see the result. It is final either way.
    pub wait_for_markers: bool,
    /// The flow of the request. Only the implicit one starts a new epoch.
    pub flow: Flow,
}

/// Offsets that are committed if and when a transaction commits.
#[derive(Clone, Debug)]
pub struct TransactionOffsets {
    /// The transactional id.
    pub id: TransactionalId,
    /// The producer id and epoch of the transaction.
    pub producer: Producer,
    /// The consumer group.
    pub group: GroupName,
    /// The member that read the records, and its epoch.
    pub member: Option<(MemberId, u64)>,
    /// Accept offsets without a member even if the group has members, as Kafka does.
    pub member_optional: bool,
    /// Accept offsets beyond the end of their partitions.
    pub beyond_end: bool,
    /// All of them are accepted, or none.
    pub offsets: Vec<(PartitionRef, Committed)>,
    /// The flow of the request. In the explicit one, the group must have been added to the transaction.
    pub flow: Flow,
}

/// A transactional id and its current transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionDescription {
    /// The transactional id.
    pub id: TransactionalId,
    /// Its current producer id and epoch.
    pub producer: Producer,
    /// How its transactions are delimited.
    pub flow: Flow,
    /// Where it stands.
    pub state: TransactionState,
    /// How long a transaction may stay open.
    pub timeout_ms: u32,
    /// When the unfinished transaction began, in milliseconds since the Unix epoch.
    pub started_ms: Option<i64>,
    /// When it last changed, in milliseconds since the Unix epoch.
    pub updated_ms: i64,
    /// The topic and index of each partition of the unfinished transaction. Empty in a list.
    pub partitions: Vec<(String, u32)>,
    /// The groups of the unfinished transaction. Empty in a list.
    pub groups: Vec<GroupName>,
    /// The `host:port` of its coordinator.
    pub coordinator: String,
}

/// The transactional ids of a cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TransactionList {
    /// Sorted by id.
    pub transactions: Vec<TransactionDescription>,
    /// Partitions of the transactions topic whose ids are missing or incomplete.
    pub missing: Vec<u32>,
}

/// What a partition knows about an idempotent or transactional producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerDescription {
    /// The producer id and epoch of its last batch.
    pub producer: Producer,
    /// The sequence number of its last record.
    pub last_sequence: i32,
    /// The append time of its last batch, in milliseconds since the Unix epoch.
    pub last_append_ms: i64,
    /// The first offset of its open transaction.
    pub transaction_start: Option<Offset>,
}
