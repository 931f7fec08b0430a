//! The error of every operation. Each front renders it in its own terms.

use std::fmt::Display;

use tidemill_kafka_client::client::SourceFailure;
use tidemill_meta_client::MetaError;
use tidemill_record::BatchError;
pub use tidemill_types::text::quoted;
use tidemill_types::{Claim, Epoch, ErrorCode, FieldError, Offset, Subcode, meta::Rejection};

use crate::deadline::Expired;

/// Suggested wait before a retry when nothing better is known, ms.
const RETRY_MS: u32 = 100;

/// Why a request, or one item of it, failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.message)]
pub struct RequestError(Box<ErrorDetails>);

/// The contents of a [`RequestError`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorDetails {
    /// The stable code.
    pub code: ErrorCode,
    /// What failed and why, for people.
    pub message: String,
    /// How long to wait before a retry, ms.
    pub retry_after_ms: Option<u32>,
    /// `host:port` of the partition's owner.
    pub owner: Option<String>,
    /// The partition's current epoch.
    pub epoch: Option<Epoch>,
    /// The path of the invalid field, such as `records[3].key`, and the values that it accepts.
    pub field: Option<(String, String)>,
    /// The producer sequence number that the partition expects next.
    pub expected_sequence: Option<i32>,
    /// The partition's log start and end offsets.
    pub log: Option<(Offset, Offset)>,
    /// Set when a claim on a topic is in the way: its holder, or `None` for an existing topic that nobody claims.
    pub held_by: Option<Option<Claim>>,
    /// Further key-value pairs for programs.
    pub extra: Vec<(String, String)>,
}

impl From<ErrorDetails> for RequestError {
    fn from(details: ErrorDetails) -> Self {
        Self(Box::new(details))
    }
}

/// For a read. A write that was in progress needs [`RequestError::deadline_unknown`].
impl From<Expired> for RequestError {
    fn from(_: Expired) -> Self {
        Self::deadline()
    }
}

impl From<SourceFailure> for RequestError {
    fn from(failure: SourceFailure) -> Self {
        match failure {
            SourceFailure::Unavailable(why) => Self::new(ErrorCode::NotReady, why),
            SourceFailure::Refused(why) => Self::new(ErrorCode::WrongState, why),
        }
    }
}

impl From<FieldError> for RequestError {
    fn from(error: FieldError) -> Self {
        Self::new(error.code, error.message).with_field(&error.field, &error.allowed)
    }
}

impl RequestError {
    /// An error without details.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self::from(ErrorDetails {
            code,
            message: message.into(),
            retry_after_ms: code.retryable().then_some(RETRY_MS),
            owner: None,
            epoch: None,
            field: None,
            expected_sequence: None,
            log: None,
            held_by: None,
            extra: Vec::new(),
        })
    }

    /// `field` has the value `found`, which is not `allowed`.
    pub fn invalid(field: &str, found: impl Display, allowed: &str) -> Self {
        FieldError::invalid(field, found, allowed).into()
    }

    /// `field` is required and absent.
    #[must_use]
    pub fn missing(field: &str, allowed: &str) -> Self {
        FieldError::missing(field, allowed).into()
    }

    /// `field` is rejected with `code` for the reason `why`.
    #[must_use]
    pub fn field(code: ErrorCode, field: &str, why: &str, allowed: &str) -> Self {
        FieldError::rejected(code, field, why, allowed).into()
    }

    /// `field` is invalid for the reason `why`, which its value alone does not show.
    #[must_use]
    pub fn invalid_because(field: &str, why: &str, allowed: &str) -> Self {
        Self::field(ErrorCode::InvalidArgument, field, why, allowed)
    }

    /// The list `field` has `count` items.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` unless `count` is between `min` and `max`.
    pub fn check_count(field: &str, count: usize, min: usize, max: usize) -> Result<(), Self> {
        if (min..=max).contains(&count) {
            return Ok(());
        }
        let why = format!("the list has {count} items");
        Err(Self::invalid_because(field, &why, &format!("{min} to {max}")))
    }

    /// `UNKNOWN_TOPIC` for the topic with this name.
    pub fn unknown_topic(name: &str) -> Self {
        Self::new(ErrorCode::UnknownTopic, format!("topic {} does not exist", quoted(name)))
    }

    pub(crate) fn tombstoned(name: &str) -> Self {
        let why = "was deleted and is not purged yet: apply it again to restore it";
        Self::new(ErrorCode::TopicTombstoned, format!("topic {} {why}", quoted(name)))
    }

    pub(crate) fn unknown_partition(topic: &str, index: u32, count: u32) -> Self {
        let last = count.saturating_sub(1);
        let message =
            format!("invalid partition {index}: topic {} has partitions 0 to {last}", quoted(topic));
        Self::new(ErrorCode::UnknownPartition, message)
            .with_field("partition", &format!("0 to {last} for topic {topic}"))
    }

    pub(crate) fn not_owner(partition: &str, owner: Option<String>, epoch: Epoch) -> Self {
        let whose = format!("its owner is {}", owner.as_deref().unwrap_or("not known to this broker"));
        let mut e = Self::new(ErrorCode::NotOwner, format!("this broker does not own {partition}: {whose}"));
        e.0.owner = owner;
        e.0.epoch = Some(epoch);
        e
    }

    /// `NO_OWNER` for a partition that no broker owns.
    pub fn no_owner(partition: &str) -> Self {
        Self::new(ErrorCode::NoOwner, format!("{partition} has no owner right now"))
    }

    /// `NO_OWNER` for a partition that this broker is still taking over.
    pub fn opening(partition: &str) -> Self {
        Self::new(ErrorCode::NoOwner, format!("{partition} is being taken over by this broker"))
    }

    /// The broker cannot serve the request yet, or any more.
    #[must_use]
    pub fn not_ready(why: &str) -> Self {
        Self::new(ErrorCode::NotReady, format!("this broker is not ready: {why}"))
    }

    /// The error of a broker that is stopping.
    pub fn stopping() -> Self {
        Self::not_ready("it is stopping")
    }

    /// Ends a stream whose client has agreed to open it again on a new connection.
    #[must_use]
    pub fn connection_renewed() -> Self {
        let why = "the connection was renewed because a broker was added; open a new stream";
        Self::new(ErrorCode::NotReady, why).with_subcode(Subcode::CONNECTION_RENEWED)
    }

    /// `OVERLOADED` with this message.
    pub fn overloaded(why: impl Into<String>) -> Self {
        Self::new(ErrorCode::Overloaded, why)
    }

    /// `OUTCOME_UNKNOWN` with this message.
    pub fn outcome_unknown(why: impl Into<String>) -> Self {
        Self::new(ErrorCode::OutcomeUnknown, why)
    }

    /// The deadline passed during a read.
    #[must_use]
    pub fn deadline() -> Self {
        Self::new(ErrorCode::DeadlineExceeded, "the deadline passed")
    }

    /// The deadline passed before anything was submitted.
    #[must_use]
    pub fn deadline_not_written() -> Self {
        Self::new(ErrorCode::DeadlineExceeded, "the deadline passed, nothing was written")
            .with("outcome", "NOT_WRITTEN")
    }

    /// The deadline passed while the write was in progress.
    #[must_use]
    pub fn deadline_unknown() -> Self {
        Self::new(ErrorCode::DeadlineExceeded, "the deadline passed, the outcome is unknown")
            .with("outcome", "OUTCOME_UNKNOWN")
    }

    /// A bug.
    #[must_use]
    pub fn internal(action: &str, why: &str) -> Self {
        Self::new(ErrorCode::Internal, format!("{action}: {why}"))
    }

    /// The quorum's response to `action` has the wrong type or length.
    pub fn unexpected_response(action: &str) -> Self {
        Self::internal(action, "unexpected response from the metadata quorum")
    }

    /// The quorum did not respond to `action`.
    pub fn quorum(action: &str, e: &MetaError) -> Self {
        Self::new(e.code(), format!("{action}: {e}"))
    }

    /// The quorum rejected `action`.
    pub fn rejected(action: &str, r: &Rejection) -> Self {
        let code = match r {
            Rejection::SessionExpired => ErrorCode::SessionExpired,
            Rejection::OutcomeUnknown => ErrorCode::OutcomeUnknown,
            Rejection::NotInitialised | Rejection::Rebuilding => ErrorCode::NotReady,
            Rejection::WrongCluster { .. } => ErrorCode::WrongCluster,
            Rejection::NotFound { .. } => ErrorCode::UnknownTopic,
            Rejection::Exists { .. } => ErrorCode::TopicExists,
            Rejection::EpochMismatch { .. } => ErrorCode::StaleEpoch,
            Rejection::Invalid { .. } => ErrorCode::InvalidArgument,
            Rejection::BookieNotEligible { .. } => ErrorCode::NotEnoughBookies,
            Rejection::StaleOperatorEpoch { .. } => ErrorCode::StaleOperatorEpoch,
            Rejection::Claimed { .. } => ErrorCode::TopicClaimed,
            Rejection::Tombstoned { .. } => ErrorCode::TopicTombstoned,
            Rejection::FeatureLevel { .. } => ErrorCode::FeatureLevelTooLow,
            Rejection::TenantLimit { why } => return Self::tenant_limit(action, why),
            Rejection::ReadOnly { why } => return Self::read_only(action, why),
            Rejection::Protected { why } => return Self::protected(action, why),
            Rejection::VersionMismatch { .. }
            | Rejection::LedgerState { .. }
            | Rejection::OtherEnd { .. }
            | Rejection::NotAvailable { .. }
            | Rejection::Conflict { .. } => ErrorCode::Conflict,
        };
        if let Rejection::Invalid { field, why } = r {
            return Self::new(code, format!("{action}: invalid {field}: {why}")).with_field(field, why);
        }
        let mut e = Self::new(code, format!("{action}: {r}"));
        if let Rejection::Claimed { holder, .. } = r {
            e.0.held_by = Some(holder.clone());
        }
        e
    }

    /// `action` would take a tenant beyond a limit, which `why` names.
    pub fn tenant_limit(action: &str, why: &str) -> Self {
        Self::new(ErrorCode::WrongState, format!("{action}: {why}")).with_subcode(Subcode::TENANT_LIMIT)
    }

    /// `action` would change a topic that is read-only, for the reason `why`.
    pub fn read_only(action: &str, why: &str) -> Self {
        Self::new(ErrorCode::WrongState, format!("{action}: {why}")).with_subcode(Subcode::TOPIC_READ_ONLY)
    }

    /// `action` would delete records that are protected. `why` says by what, and how to lift that.
    pub(crate) fn protected(action: &str, why: &str) -> Self {
        Self::new(ErrorCode::WrongState, format!("{action}: {why}")).with_subcode(Subcode::DELETION_PROTECTED)
    }

    /// Whether deletion protection refused the request.
    #[must_use]
    pub fn is_protected(&self) -> bool {
        self.has_subcode(Subcode::DELETION_PROTECTED)
    }

    /// Whether the request was refused because its topic is a mirror or has `read.only` set.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.has_subcode(Subcode::TOPIC_READ_ONLY)
    }

    /// Whether a limit of a tenant, or a topic's size limit, refused the request.
    #[must_use]
    pub fn is_over_limit(&self) -> bool {
        self.has_subcode(Subcode::TENANT_LIMIT) || self.has_subcode(Subcode::TOPIC_FULL)
    }

    /// Whether a limit or a setting refused a write. An earlier attempt can have stored its records before that applied.
    pub fn refuses_new_records(&self) -> bool {
        matches!(self.code(), ErrorCode::DiskFull | ErrorCode::MessageTooLarge)
            || self.has_subcode(Subcode::QUEUE_FULL)
            || self.is_over_limit()
            || self.is_read_only()
            || self.is_outdated()
    }

    /// Whether a write was refused because its topic has grown. Its owner has looked for a duplicate first.
    pub fn is_outdated(&self) -> bool {
        self.has_subcode(Subcode::TOPIC_GROWN)
    }

    /// Batch number `index` of a request is malformed.
    pub fn batch(index: usize, e: &BatchError) -> Self {
        let field = format!("batches[{index}]");
        Self::new(e.error_code(), format!("{field}: {e}"))
            .with_field(&field, &e.allowed())
            .with("batch_error", e.code())
    }

    /// Adds an entry to the error's metadata.
    pub fn with(mut self, key: &str, value: impl Into<String>) -> Self {
        self.0.extra.push((key.to_owned(), value.into()));
        self
    }

    /// Narrows the error's code with a subcode.
    #[must_use]
    pub fn with_subcode(mut self, subcode: Subcode<'_>) -> Self {
        self.0.extra.push((Subcode::METADATA_KEY.to_owned(), subcode.wire().to_owned()));
        self
    }

    /// Whether the error has this subcode.
    #[must_use]
    pub fn has_subcode(&self, subcode: Subcode<'_>) -> bool {
        self.0.extra.iter().any(|(key, value)| key == Subcode::METADATA_KEY && value == subcode.wire())
    }

    /// Names the invalid field, and what it allows.
    pub fn with_field(mut self, field: &str, allowed: &str) -> Self {
        self.0.field = Some((field.to_owned(), allowed.to_owned()));
        self
    }

    /// Adds the sequence number that the partition expects.
    pub fn with_expected_sequence(mut self, sequence: i32) -> Self {
        self.0.expected_sequence = Some(sequence);
        self
    }

    /// Adds the start and the end of the partition's log.
    pub fn with_log(mut self, start: Offset, end: Offset) -> Self {
        self.0.log = Some((start, end));
        self
    }

    /// Adds how long the client should wait before a retry.
    pub fn with_retry(mut self, after: std::time::Duration) -> Self {
        self.0.retry_after_ms = Some(u32::try_from(after.as_millis()).unwrap_or(u32::MAX));
        self
    }

    /// The stable code.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        self.0.code
    }

    /// The invalid field and the values that it accepts.
    #[must_use]
    pub fn violation(&self) -> Option<(&str, &str)> {
        self.0.field.as_ref().map(|(field, allowed)| (field.as_str(), allowed.as_str()))
    }

    /// Everything that is known about the error.
    #[must_use]
    pub fn details(&self) -> &ErrorDetails {
        &self.0
    }

    /// The same by value.
    #[must_use]
    pub fn into_details(self) -> ErrorDetails {
        *self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_partition_names_the_field_and_the_range() {
        let e = RequestError::unknown_partition("t", 9, 2);
        assert_eq!(e.to_string(), "invalid partition 9: topic \"t\" has partitions 0 to 1");
        assert_eq!(e.violation(), Some(("partition", "0 to 1 for topic t")));
    }

    #[test]
    fn client_text_is_shortened_and_escaped() {
        assert!(quoted(&"x".repeat(1000)).len() < 80);
        assert_eq!(quoted("a\n"), "\"a\\n\"");
    }
}
