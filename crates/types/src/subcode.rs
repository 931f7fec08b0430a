//! Special cases of error codes.
//!
//! A failure that callers can handle like an existing [`ErrorCode`](crate::ErrorCode) keeps that code, which decides about retries, and
//! adds a [`Subcode`].

use std::fmt;

/// A stable name that narrows an [`ErrorCode`](crate::ErrorCode). The set is open: a server may send one that this version does not know.
///
/// A server sends it in the metadata of `google.rpc.ErrorInfo`, never in the message, which can repeat text from a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Subcode<'a>(&'a str);

impl Subcode<'static> {
    /// The subcodes that this version sends. Declare each one as a constant in this block, and list it here.
    pub const ALL: &'static [Self] = &[
        Self::QUEUE_FULL,
        Self::QUEUE_LOCKED,
        Self::QUEUE_IN_USE,
        Self::QUEUE_NOT_EMPTY,
        Self::UNKNOWN_EXCHANGE,
        Self::EXCHANGE_EXISTS,
        Self::EXCHANGE_IN_USE,
        Self::EXCHANGE_CLAIMED,
        Self::TENANT_LIMIT,
        Self::TOPIC_FULL,
        Self::TOPIC_READ_ONLY,
        Self::TOPIC_OF_QUEUE,
        Self::UNKNOWN_MIRROR,
        Self::MIRROR_CLAIMED,
        Self::SCHEMA_VIOLATION,
        Self::UNKNOWN_SUBJECT,
        Self::UNKNOWN_SCHEMA,
        Self::INVALID_SCHEMA,
        Self::SUBJECT_CLAIMED,
        Self::SCHEMA_REFERENCED,
        Self::DELETION_PROTECTED,
        Self::CONNECTION_RENEWED,
        Self::AMBIGUOUS_USER,
        Self::TOPIC_GROWN,
    ];
    /// With `OVERLOADED`: a queue has no memory for further messages or deduplication IDs.
    pub const QUEUE_FULL: Self = Self("QUEUE_FULL");
    /// With `WRONG_STATE`: a queue is exclusive to another connection.
    pub const QUEUE_LOCKED: Self = Self("QUEUE_LOCKED");
    /// With `WRONG_STATE`: a queue was to be deleted only if it has no consumers.
    pub const QUEUE_IN_USE: Self = Self("QUEUE_IN_USE");
    /// With `WRONG_STATE`: a queue was to be deleted only if it has no messages.
    pub const QUEUE_NOT_EMPTY: Self = Self("QUEUE_NOT_EMPTY");
    /// With `UNKNOWN_TOPIC`: no exchange has this name.
    pub const UNKNOWN_EXCHANGE: Self = Self("UNKNOWN_EXCHANGE");
    /// With `TOPIC_EXISTS`: the exchange exists with another configuration.
    pub const EXCHANGE_EXISTS: Self = Self("EXCHANGE_EXISTS");
    /// With `WRONG_STATE`: the exchange has bindings, and the deletion asked for an unused one.
    pub const EXCHANGE_IN_USE: Self = Self("EXCHANGE_IN_USE");
    /// With `TOPIC_CLAIMED`: a resource manages the exchange or the binding, or the exchange may not be adopted.
    pub const EXCHANGE_CLAIMED: Self = Self("EXCHANGE_CLAIMED");
    /// With `WRONG_STATE`: a tenant is at its limit of partitions, queues or stored bytes.
    pub const TENANT_LIMIT: Self = Self("TENANT_LIMIT");
    /// With `WRONG_STATE`: a partition is at its size limit, and its topic refuses writes there.
    pub const TOPIC_FULL: Self = Self("TOPIC_FULL");
    /// With `WRONG_STATE`: a topic is a mirror that is not promoted yet, or has `read.only` set.
    pub const TOPIC_READ_ONLY: Self = Self("TOPIC_READ_ONLY");
    /// With `INVALID_ARGUMENT`: a topic cannot be deleted, because it is the own topic of a queue.
    pub const TOPIC_OF_QUEUE: Self = Self("TOPIC_OF_QUEUE");
    /// With `UNKNOWN_TOPIC`: no mirror has this name.
    pub const UNKNOWN_MIRROR: Self = Self("UNKNOWN_MIRROR");
    /// With `TOPIC_CLAIMED`: a resource manages the mirror, or the mirror may not be adopted.
    pub const MIRROR_CLAIMED: Self = Self("MIRROR_CLAIMED");
    /// With `INVALID_ARGUMENT`: a record does not match its topic's schema, or that schema is not registered.
    pub const SCHEMA_VIOLATION: Self = Self("SCHEMA_VIOLATION");
    /// With `UNKNOWN_TOPIC`: the subject has no versions.
    pub const UNKNOWN_SUBJECT: Self = Self("UNKNOWN_SUBJECT");
    /// With `UNKNOWN_TOPIC`: no schema has this id, GUID, version or definition.
    pub const UNKNOWN_SCHEMA: Self = Self("UNKNOWN_SCHEMA");
    /// With `INVALID_ARGUMENT`: a definition or one of its references is invalid.
    pub const INVALID_SCHEMA: Self = Self("INVALID_SCHEMA");
    /// With `TOPIC_CLAIMED`: a resource manages the subject, or the subject may not be adopted.
    pub const SUBJECT_CLAIMED: Self = Self("SUBJECT_CLAIMED");
    /// With `WRONG_STATE`: a version cannot be deleted, because another schema references it.
    pub const SCHEMA_REFERENCED: Self = Self("SCHEMA_REFERENCED");
    /// With `WRONG_STATE`: the request would delete records of a topic or queue that has deletion protection.
    pub const DELETION_PROTECTED: Self = Self("DELETION_PROTECTED");
    /// With `NOT_READY`: the broker ended a stream in order, so that its client can move to a new connection.
    pub const CONNECTION_RENEWED: Self = Self("CONNECTION_RENEWED");
    /// With `PERMISSION_DENIED`: a token's groups belong to several users, and the client has named none of them.
    pub const AMBIGUOUS_USER: Self = Self("AMBIGUOUS_USER");
    /// With `WRONG_STATE`: a write was routed over fewer partitions than its topic has now.
    pub const TOPIC_GROWN: Self = Self("TOPIC_GROWN");
    /// The key of the subcode in the metadata of `google.rpc.ErrorInfo`.
    pub const METADATA_KEY: &'static str = "subcode";
}

impl<'a> Subcode<'a> {
    /// The subcode with this name, or `None` unless the name consists of capital letters, digits and underscores.
    #[must_use]
    pub fn from_wire(name: &'a str) -> Option<Self> {
        let allowed = |b: u8| b.is_ascii_uppercase() || b.is_ascii_digit() || b == b'_';
        (!name.is_empty() && name.bytes().all(allowed)).then_some(Self(name))
    }

    /// The name, which never changes its meaning.
    #[must_use]
    pub fn wire(self) -> &'a str {
        self.0
    }
}

impl fmt::Display for Subcode<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_only_capital_letters_digits_and_underscores() {
        assert_eq!(Subcode::from_wire("TOPIC_PAUSED_2").map(Subcode::wire), Some("TOPIC_PAUSED_2"));
        for name in ["", "lower", "TWO WORDS", "OPEN]"] {
            assert_eq!(Subcode::from_wire(name), None, "{name}");
        }
    }
}
