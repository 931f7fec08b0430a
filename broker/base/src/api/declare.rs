//! Declaring queues of either kind: stored ones, and temporary ones that are in the memory of one broker.

use tidemill_types::Settings;

use super::queue::{QueueAccounts, QueueInfo, queue_keys};

/// The name that a declaration asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeclaredName {
    /// This name. That of a stored queue must be a valid topic name.
    Given(String),
    /// A new, random name that begins with this prefix. That of a temporary queue is
    /// [recognisable](crate::names::is_generated_queue_name), and using it needs no grant.
    Generated(String),
    /// As `Generated`, for an exclusive queue that only passes replies to its consumer and ends with that. While it has no
    /// consumer, senders are told that it does not exist.
    Reply(String),
}

/// A queue that should exist. Unlike a [`QueueSpec`](super::QueueSpec), it is meant to be repeated.
#[derive(Clone, Debug)]
pub struct QueueDeclaration {
    /// Its name.
    pub name: DeclaredName,
    /// Whether it must outlive its broker. It has no effect on an exclusive queue.
    pub durable: bool,
    /// Whether only the request's connection may use it, apart from sending. It ends with the `QueueOwner`.
    pub exclusive: bool,
    /// Whether it is deleted when its last consumer leaves.
    pub auto_delete: bool,
    /// The settings of a new queue, without topics, filters and deduplication. They are not compared.
    pub settings: Settings,
    /// What every later declaration must repeat, under the front's own names. Values are compared as text.
    pub arguments: Settings,
}

impl QueueDeclaration {
    /// Whether a new queue would be temporary.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        let ends = self.auto_delete || self.settings.get(queue_keys::EXPIRES).is_some();
        self.exclusive || matches!(self.name, DeclaredName::Reply(_)) || (ends && !self.durable)
    }
}

/// A stored or temporary queue with its counts.
#[derive(Clone, Debug)]
pub struct QueueState {
    /// Its definition. A temporary queue has no topics.
    pub info: QueueInfo,
    /// Whether this request has created it.
    pub created: bool,
    /// Whether it is in the memory of one broker.
    pub temporary: bool,
    /// Whether only one connection may use it.
    pub exclusive: bool,
    /// Its messages by state and outcome.
    pub accounts: QueueAccounts,
    /// The number of its consumers.
    pub consumers: u64,
}

impl QueueState {
    /// The messages that a consumer could get now.
    #[must_use]
    pub fn ready(&self) -> u64 {
        self.accounts.stats.available + self.accounts.stats.unread
    }
}

impl QueueInfo {
    /// The [arguments](QueueDeclaration::arguments) of the declaration that created the queue.
    pub fn declared_arguments(&self) -> impl Iterator<Item = (&str, &str)> {
        self.settings
            .iter()
            .filter_map(|(key, value)| Some((key.strip_prefix(queue_keys::DECLARED_ARGUMENT)?, value)))
    }
}

/// When a deletion fails instead. By default it never does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct DeleteConditions {
    /// The queue must have no consumer.
    pub if_unused: bool,
    /// The queue must have no messages besides leased ones.
    pub if_empty: bool,
}
