//! Why a transaction did not commit.

use crate::ClientError;

/// A failure, by what it means for the current transaction.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TransactionError {
    /// Nothing of the transaction is or will be visible. The producer can start the next one.
    #[error("the transaction was aborted: {0}")]
    Aborted(ClientError),
    /// A commit was requested and the coordinator did not respond in time. Call `commit` again to learn the outcome; until
    /// then the producer does nothing else.
    #[error("the outcome of the commit is not known yet: {0}")]
    InDoubt(ClientError),
    /// Another producer has taken over the transactional id, and this one must stop.
    #[error("the producer was fenced: {0}")]
    Fenced(ClientError),
    /// The call failed and did not change the transaction.
    #[error("{0}")]
    Rejected(ClientError),
}

impl TransactionError {
    /// The underlying error, with its code.
    #[must_use]
    pub fn cause(&self) -> &ClientError {
        match self {
            Self::Aborted(e) | Self::InDoubt(e) | Self::Fenced(e) | Self::Rejected(e) => e,
        }
    }
}
