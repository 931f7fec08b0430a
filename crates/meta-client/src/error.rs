//! What can go wrong between a client and the quorum.

use std::fmt::Display;

use tidemill_metadata::CodecError;
use tidemill_types::{
    ClusterId, ErrorCode,
    meta::{Answer, Rejection},
};

/// Why the quorum gave no usable answer. None of these is a verdict about a record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetaError {
    /// The command was sent and may or may not have been applied. It has to be settled (ledger protocol 1.8), never guessed.
    #[error("the outcome of the metadata command is unknown: {why}")]
    OutcomeUnknown {
        /// What happened to the last try.
        why: String,
    },
    /// Nothing was applied, or a read got no answer: no member of the quorum answered in time.
    #[error("the metadata quorum is unavailable: {why}")]
    Unavailable {
        /// What happened to the last try.
        why: String,
    },
    /// The session that the command was to be sent under is not live; this command was not applied.
    #[error("the session with the metadata quorum is not live")]
    SessionExpired,
    /// The quorum belongs to another cluster.
    #[error("the metadata quorum rejected the request: {why}")]
    WrongCluster {
        /// The cluster that this client knows.
        known: Option<ClusterId>,
        /// What the member said.
        why: String,
    },
    /// The request itself was refused (a limit, a format); a retry cannot help.
    #[error("the metadata quorum rejected the request: {why}")]
    Refused {
        /// The code that it gave.
        code: ErrorCode,
        /// What it said.
        why: String,
    },
    /// Bytes that this version cannot read.
    #[error("cannot decode the response of the metadata quorum: {why}")]
    Malformed {
        /// What is wrong.
        why: String,
    },
}

impl MetaError {
    pub(crate) fn unavailable(why: impl Display) -> Self {
        Self::Unavailable { why: why.to_string() }
    }

    pub(crate) fn malformed(why: impl Display) -> Self {
        Self::Malformed { why: why.to_string() }
    }

    /// A response of another kind than its query asks for.
    pub(crate) fn unexpected(answer: &Answer) -> Self {
        Self::malformed(format!("unexpected response: {answer:?}"))
    }

    /// A request that cannot be encoded.
    pub(crate) fn unencodable(error: &CodecError) -> Self {
        let is_too_long = matches!(error, CodecError::TooLong { .. });
        let code = if is_too_long { ErrorCode::MessageTooLarge } else { ErrorCode::InvalidArgument };
        Self::Refused { code, why: error.to_string() }
    }

    /// Whether the same call can succeed later. For [`Self::OutcomeUnknown`] a new call is a new command: settle first.
    #[must_use]
    pub fn retryable(&self) -> bool {
        matches!(self, Self::Unavailable { .. } | Self::OutcomeUnknown { .. })
    }

    /// The code that a user sees.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::OutcomeUnknown { .. } => ErrorCode::OutcomeUnknown,
            Self::Unavailable { .. } => ErrorCode::QuorumUnavailable,
            Self::SessionExpired => ErrorCode::SessionExpired,
            Self::WrongCluster { .. } => ErrorCode::WrongCluster,
            Self::Refused { code, .. } => *code,
            Self::Malformed { .. } => ErrorCode::Internal,
        }
    }
}

/// Why a session could not be opened or a bookie could not boot.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OpenError {
    /// No answer.
    #[error(transparent)]
    Meta(#[from] MetaError),
    /// The quorum says no: another cluster, another live process of this identity, a retired uuid.
    #[error("the metadata quorum rejected this member: {0}")]
    Rejected(Rejection),
}
