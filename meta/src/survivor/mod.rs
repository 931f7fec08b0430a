//! A backup from one member, which needs no majority. `docs/protocol/survivor.md` explains why it is safe.

mod replay;
mod stopped;

#[cfg(test)]
mod tests;

use tidemill_meta_client::Unconfirmed;
use tidemill_metadata::State;
use tidemill_types::ErrorCode;

pub(crate) use self::replay::replay;
pub use self::stopped::{is_member_directory, read_stopped};

/// What one member knows.
#[derive(Debug)]
pub struct Survivor {
    /// The state, which is an ordinary backup.
    pub state: State,
    /// What became of the log entries that the member does not know to be committed.
    pub unconfirmed: Unconfirmed,
}

/// Why a member yields no backup.
#[derive(Debug, thiserror::Error)]
#[error("{why}")]
pub struct SurvivorError {
    /// The code that a user sees.
    pub code: ErrorCode,
    /// The reason.
    pub why: String,
}

impl SurvivorError {
    fn new(code: ErrorCode, why: String) -> Self {
        Self { code, why }
    }
}
