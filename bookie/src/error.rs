//! Why a bookie does not start.

use tidemill_runtime::net::BindError;
use tidemill_types::ErrorCode;

/// An error of [`crate::start`].
#[derive(Debug, thiserror::Error)]
pub enum BookieError {
    /// A configuration value outside what is allowed.
    #[error("configuration key {key:?}: {why}")]
    Config {
        /// The key.
        key: &'static str,
        /// What is allowed.
        why: String,
    },
    /// The address cannot be bound.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// Another process works on a disk.
    #[error("cannot open the disks: {0}")]
    Held(String),
    /// What is on the disks does not let this bookie start: another identity, damage.
    #[error("cannot open the disks: {why}")]
    Storage {
        /// What was found, and what to do.
        why: String,
        /// Its code.
        code: ErrorCode,
    },
    /// A data directory cannot be used: it cannot be made, written or read.
    #[error("cannot use the data directory: {0}")]
    Directory(String),
    /// The descriptions of the services cannot be read: a bug.
    #[error("cannot start gRPC reflection: {0}")]
    Reflection(String),
}

impl BookieError {
    /// The stable code that goes with it.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Config { .. } | Self::Bind(_) => ErrorCode::InvalidArgument,
            Self::Held(_) => ErrorCode::Conflict,
            Self::Storage { code, .. } => *code,
            Self::Directory(_) => ErrorCode::BadDirectory,
            Self::Reflection(_) => ErrorCode::Internal,
        }
    }
}
