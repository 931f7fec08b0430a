//! Conversions between protobuf messages and the core's types.

pub(crate) mod control;
pub(crate) mod error;
pub(crate) mod exchange;
pub(crate) mod fetch;
pub(crate) mod forward;
pub(crate) mod group_config;
pub(crate) mod handler;
pub(crate) mod health;
pub(crate) mod membership;
pub(crate) mod messages;
pub(crate) mod mirror;
pub(crate) mod offload;
pub(crate) mod offsets;
pub(crate) mod publisher;
pub(crate) mod queue;
pub(crate) mod record;
pub(crate) mod schemas;
pub(crate) mod statistics;
pub(crate) mod topic;
mod trailers;
pub(crate) mod transaction;

/// Protobuf has no absent scalar here: the default value means "not set".
pub(crate) fn optional<T: Default + PartialEq>(value: T) -> Option<T> {
    (value != T::default()).then_some(value)
}

/// A count in a 32-bit field.
pub(crate) fn count(n: impl TryInto<u32>) -> u32 {
    n.try_into().unwrap_or(u32::MAX)
}

/// A topic id on the wire, where 0 means none.
pub(crate) fn topic_id(id: u64) -> Option<tidemill_types::TopicId> {
    (id != 0).then_some(tidemill_types::TopicId(id))
}
