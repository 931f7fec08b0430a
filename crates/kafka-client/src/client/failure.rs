//! The failures of checks, comparisons and reverts, by whether a retry can help.

use tidemill_kafka_wire::Code;

use super::{SourceError, code_name};

/// A request to the source failed. The text is for the user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SourceFailure {
    /// A retry may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// The user has to change something.
    #[error("{0}")]
    Refused(String),
}

impl From<SourceError> for SourceFailure {
    fn from(error: SourceError) -> Self {
        if error.is_network() {
            Self::Unavailable(error.to_string())
        } else {
            Self::Refused(error.to_string())
        }
    }
}

/// Fails unless `code` is `NONE`. Only codes that are known to last are not retried.
pub fn check_code(code: Code, action: &str) -> Result<(), SourceFailure> {
    const INVALID_TIMESTAMP: Code = Code(32);
    let why = match code {
        Code::NONE => return Ok(()),
        Code::TOPIC_AUTHORIZATION_FAILED
        | Code::GROUP_AUTHORIZATION_FAILED
        | Code::CLUSTER_AUTHORIZATION_FAILED => "its user is not authorized",
        Code::MESSAGE_TOO_LARGE => "a batch is too large; raise max.message.bytes there",
        Code::OFFSET_METADATA_TOO_LARGE => "the metadata is too large; raise offset.metadata.max.bytes there",
        Code::INVALID_RECORD => "a record is invalid",
        Code::POLICY_VIOLATION => "the topic is read-only, or a policy forbids it",
        Code::UNKNOWN_MEMBER_ID | Code::ILLEGAL_GENERATION => "the group has members; stop them",
        INVALID_TIMESTAMP => "a timestamp is out of range; raise the topic's message.timestamp limits there",
        _ => {
            return Err(SourceFailure::Unavailable(format!(
                "cannot {action}: the source returns {}",
                code_name(code)
            )));
        }
    };
    Err(SourceFailure::Refused(format!("cannot {action} at the source: {why} ({})", code_name(code))))
}
