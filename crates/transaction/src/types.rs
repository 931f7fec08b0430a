//! The terms that coordinators, partitions and clients share.

use std::{fmt, sync::Arc, time::Duration};

use serde::{Deserialize, Serialize};
use tidemill_types::{GroupName, PartitionId};

use crate::TransactionError;

/// The last epoch that a producer is given. After it, the producer gets a new id.
pub const LAST_EPOCH: i16 = i16::MAX - 1;

/// The name under which an application's producer is recognised across restarts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TransactionalId(Arc<str>);

impl TransactionalId {
    /// The longest id, in bytes.
    pub const MAX_LEN: usize = 512;

    /// Validates `id`.
    ///
    /// # Errors
    /// [`TransactionError::Invalid`] if it is empty, too long, or contains a control character.
    pub fn new(id: &str) -> Result<Self, TransactionError> {
        if id.is_empty() || id.len() > Self::MAX_LEN || id.chars().any(char::is_control) {
            let allowed = format!("1 to {} bytes of text without control characters", Self::MAX_LEN);
            return Err(TransactionError::Invalid { field: "transactional_id", allowed });
        }
        Ok(Self(id.into()))
    }

    /// The id as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for TransactionalId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl TryFrom<String> for TransactionalId {
    type Error = TransactionError;

    fn try_from(id: String) -> Result<Self, Self::Error> {
        Self::new(&id)
    }
}

impl From<TransactionalId> for String {
    fn from(id: TransactionalId) -> Self {
        id.as_str().to_owned()
    }
}

/// The producer id and epoch that batches and requests carry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Producer {
    /// Unique in the cluster.
    pub id: i64,
    /// In the implicit flow, each transaction has its own.
    pub epoch: i16,
}

/// How a producer's transactions are delimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Flow {
    /// Partitions and groups join at their first write, and every transaction has its own epoch. This is also version 2 of
    /// Kafka's protocol.
    #[default]
    Implicit,
    /// The producer adds partitions and groups before it writes, and keeps its epoch. This is version 1 of Kafka's protocol.
    Explicit,
}

/// How a transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Decision {
    /// Its records and offsets are discarded.
    Abort,
    /// Its records and offsets become visible.
    Commit,
}

/// Why a transaction was aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum AbortReason {
    /// The producer asked for it.
    Requested,
    /// It was open for longer than its timeout.
    TimedOut,
    /// Another producer initialised the transactional id.
    Fenced,
    /// An administrator aborted it.
    Administrator,
}

impl fmt::Display for AbortReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Requested => "the producer aborted it",
            Self::TimedOut => "it timed out",
            Self::Fenced => "another producer took over the transactional id",
            Self::Administrator => "an administrator aborted it",
        })
    }
}

/// What became of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TransactionOutcome {
    /// It is not decided. Committing or aborting it decides it.
    Open,
    /// It is committed. This is final, even if some markers are not written yet.
    Committed,
    /// It is aborted. This is final.
    Aborted(AbortReason),
    /// It is older than the outcomes that the coordinator keeps, or it never existed.
    Forgotten,
}

/// Where a transactional id stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TransactionState {
    /// The current producer has not begun a transaction.
    Empty,
    /// A transaction is open.
    Ongoing,
    /// It is committed, and its markers are being written.
    PrepareCommit,
    /// It is aborted, and its markers are being written.
    PrepareAbort,
    /// The last transaction is committed everywhere.
    CompleteCommit,
    /// The last transaction is aborted everywhere.
    CompleteAbort,
}

/// Something that a transaction writes to, and that needs its marker.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Participant {
    /// A partition that gets records.
    Partition(PartitionId),
    /// A consumer group that gets offsets.
    Group(GroupName),
}

/// Tells a participant how a transaction ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Marker {
    /// The producer id and epoch of the transaction's writes.
    pub producer: Producer,
    /// Counts the transactions of the transactional id, from 1.
    pub number: u64,
    /// True for a commit, false for an abort.
    pub commit: bool,
}

/// Which records a consumer sees. No consumer sees markers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Isolation {
    /// Records before the last stable offset, except those of aborted transactions.
    #[default]
    ReadCommitted,
    /// All records before the high watermark.
    ReadUncommitted,
}

/// Both clocks at the time of an operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Monotonic time, for timeouts.
    pub mono: Duration,
    /// Milliseconds since the Unix epoch, for what is stored.
    pub wall_ms: i64,
}
