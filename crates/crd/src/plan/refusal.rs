//! What the cluster said no to, as a verdict.

use tidemill_types::{ErrorCode, Subcode};

use crate::{Outcome, Reason, Verdict};

/// A refusal of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Refusal {
    /// Code of `docs/errors`, such as `TOPIC_CLAIMED`; empty when nobody answered.
    pub code: String,
    /// The subcode that narrows it, or empty.
    pub subcode: String,
    /// For people.
    pub message: String,
    /// The same can succeed later.
    pub retryable: bool,
    /// Field that is wrong, if one is.
    pub field: String,
    /// What is allowed for it.
    pub allowed: String,
    /// Owner of the claim that stands against it.
    pub held_by: Option<String>,
}

/// The verdict of an object whose wish was refused.
#[must_use]
pub fn refused(r: &Refusal) -> Verdict {
    let message = match &r.held_by {
        Some(owner) if !owner.is_empty() && !r.message.contains(owner.as_str()) => {
            format!("{} (managed by {owner})", r.message)
        }
        // The broker's messages usually name both already.
        _ if r.message.contains(&r.field) && r.message.contains(&r.allowed) => r.message.clone(),
        _ if !r.field.is_empty() && !r.allowed.is_empty() => {
            format!("{}: {} (allowed: {})", r.field, r.message, r.allowed)
        }
        _ if !r.field.is_empty() => format!("{}: {}", r.field, r.message),
        _ => r.message.clone(),
    };
    let rejected = |reason: &str| Verdict::new(Outcome::Rejected, reason, message.clone());
    match ErrorCode::from_wire(&r.code) {
        _ if r.subcode == Subcode::EXCHANGE_CLAIMED.wire() => rejected("Conflict"),
        _ if r.subcode == Subcode::MIRROR_CLAIMED.wire() => rejected("Conflict"),
        _ if r.subcode == Subcode::TOPIC_READ_ONLY.wire() => rejected("ReadOnly"),
        _ if r.subcode == Subcode::DELETION_PROTECTED.wire() => rejected("DeletionProtected"),
        _ if r.subcode == Subcode::TENANT_LIMIT.wire() => rejected("LimitExceeded"),
        _ if r.subcode == Subcode::TOPIC_OF_QUEUE.wire() => {
            Verdict::new(Outcome::Working, "UsedByQueue", message)
        }
        _ if r.subcode == Subcode::UNKNOWN_EXCHANGE.wire() => {
            Verdict::new(Outcome::Working, "WaitingForExchange", message)
        }
        Some(ErrorCode::TopicClaimed) if r.held_by.as_deref().is_some_and(|o| !o.is_empty()) => {
            rejected("Conflict")
        }
        Some(ErrorCode::TopicClaimed | ErrorCode::TopicExists) => rejected("Exists"),
        Some(ErrorCode::GroupClaimed) => rejected("Conflict"),
        Some(ErrorCode::GroupNotEmpty) => Verdict::new(Outcome::Working, "WaitingForEmptyGroup", message),
        // It is waited for: the group may be declared before its topics.
        Some(ErrorCode::UnknownTopic) => Verdict::new(Outcome::Working, "WaitingForTopic", message),
        Some(ErrorCode::TopicTombstoned) => rejected("Tombstoned"),
        Some(ErrorCode::TopicNotEmpty) => Verdict::new(Outcome::Working, "NotEmpty", message),
        Some(ErrorCode::UnknownConfigKey | ErrorCode::Unsupported) => {
            Verdict::new(Outcome::Rejected, Reason::Unsupported, message)
        }
        Some(ErrorCode::InvalidArgument | ErrorCode::InvalidTopicName | ErrorCode::InvalidGroupName) => {
            rejected("InvalidSpec")
        }
        // This operator has lost its lead; the one that has it writes the next verdict.
        Some(ErrorCode::StaleOperatorEpoch) => {
            Verdict::new(Outcome::Retrying, Reason::StaleOperator, message)
        }
        Some(ErrorCode::FeatureLevelTooLow) => {
            Verdict::new(Outcome::Working, Reason::WaitingForUpgrade, message)
        }
        Some(code) if !code.retryable() && !r.retryable => {
            Verdict::new(Outcome::Rejected, "Refused", format!("{message} ({code})"))
        }
        _ => Verdict::new(Outcome::Retrying, Reason::ClusterUnavailable, message),
    }
}
