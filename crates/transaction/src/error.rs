//! Why a request was rejected.

use tidemill_types::ErrorCode;

use crate::AbortReason;

/// A rejection. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// The transactional id was never initialised, or has expired.
    #[error("it was never initialised or has expired; initialise the producer again")]
    Unknown,
    /// The producer id or epoch is not the current one.
    #[error("the producer is fenced: a newer epoch exists")]
    Fenced,
    /// The transaction cannot continue or commit.
    #[error("the transaction was aborted because {0}")]
    Aborted(AbortReason),
    /// The request does not fit the state of the transaction.
    #[error("{0}")]
    InvalidState(&'static str),
    /// The markers of the previous transaction are not confirmed yet.
    #[error("the previous transaction is still being completed")]
    Completing,
    /// The request may have been meant for an earlier transaction.
    #[error("the connection is older than the open transaction; repeat the request on a new one")]
    ReplacedConnection,
    /// The caller must allocate a producer id and repeat the operation with it.
    #[error("a new producer id is needed")]
    NeedsProducerId,
    /// The coordinator is full.
    #[error("a coordinator holds at most {0} transactional ids")]
    TooManyIds(usize),
    /// The caller has no memory for another id.
    #[error("the broker has no memory for more transactional ids: reuse ids, or raise memory-bytes")]
    NoMemory,
    /// The caller has no memory for a larger transaction.
    #[error("the broker is short of memory for transactions: retry, or raise memory-bytes")]
    NoMemoryForParticipants,
    /// A field has an invalid value.
    #[error("invalid {field}: expected {allowed}")]
    Invalid {
        /// The field.
        field: &'static str,
        /// The values that it accepts.
        allowed: String,
    },
}

impl TransactionError {
    /// The code that reaches a user.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Unknown => ErrorCode::UnknownTransaction,
            Self::Fenced => ErrorCode::ProducerFenced,
            Self::Aborted(_) => ErrorCode::TransactionAborted,
            Self::InvalidState(_) => ErrorCode::InvalidTransactionState,
            Self::Completing => ErrorCode::ConcurrentTransactions,
            Self::ReplacedConnection | Self::NeedsProducerId => ErrorCode::NotReady,
            Self::TooManyIds(_) | Self::NoMemory | Self::NoMemoryForParticipants => ErrorCode::Overloaded,
            Self::Invalid { .. } => ErrorCode::InvalidArgument,
        }
    }
}
