//! The kinds of objects that a policy can match.

use serde::{Deserialize, Serialize};

use super::{InvalidPolicy, Policy, PolicyKey, PolicyKind};

fn parse<T: Copy + Default>(
    field: &str,
    name: &str,
    all: &[T],
    text: fn(T) -> &'static str,
) -> Result<T, InvalidPolicy> {
    let found = all.iter().copied().find(|value| text(*value) == name);
    found.or(name.is_empty().then(T::default)).ok_or_else(|| {
        let names: Vec<&str> = all.iter().copied().map(text).collect();
        InvalidPolicy::new(field, format!("one of {}", names.join(", ")))
    })
}

/// The type that a queue was declared with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum QueueType {
    /// Also every queue that was not declared.
    #[default]
    Classic,
    /// It has a delivery limit.
    Quorum,
    /// Reading it removes nothing.
    Stream,
}

impl QueueType {
    /// All values.
    pub const ALL: [Self; 3] = [Self::Classic, Self::Quorum, Self::Stream];

    /// Its name in RabbitMQ.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Classic => "classic",
            Self::Quorum => "quorum",
            Self::Stream => "stream",
        }
    }

    /// The value with this name, or the default for an empty one.
    ///
    /// # Errors
    /// The name is unknown.
    pub fn parse(name: &str) -> Result<Self, InvalidPolicy> {
        parse("queue type", name, &Self::ALL, Self::as_str)
    }
}

/// The objects that a policy is meant for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ApplyTo {
    /// Queues and exchanges.
    #[default]
    All,
    /// Exchanges.
    Exchanges,
    /// Queues of every type.
    Queues,
    /// Classic queues.
    ClassicQueues,
    /// Quorum queues.
    QuorumQueues,
    /// Streams.
    Streams,
}

impl ApplyTo {
    /// All values.
    pub const ALL: [Self; 6] =
        [Self::All, Self::Exchanges, Self::Queues, Self::ClassicQueues, Self::QuorumQueues, Self::Streams];

    /// Its name in RabbitMQ.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::All => "all",
            Self::Exchanges => "exchanges",
            Self::Queues => "queues",
            Self::ClassicQueues => "classic_queues",
            Self::QuorumQueues => "quorum_queues",
            Self::Streams => "streams",
        }
    }

    /// The value with this name, or the default for an empty one.
    ///
    /// # Errors
    /// The name is unknown.
    pub fn parse(name: &str) -> Result<Self, InvalidPolicy> {
        parse("apply-to", name, &Self::ALL, Self::as_str)
    }
}

/// An object that policies are matched against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// An exchange.
    Exchange,
    /// A queue of this type.
    Queue(QueueType),
}

impl Policy {
    /// Whether it can match such an object. As in RabbitMQ, it matches no queue whose type lacks one of its keys.
    #[must_use]
    pub fn covers(&self, target: Target) -> bool {
        let Target::Queue(queue) = target else {
            return self.kind == PolicyKind::Regular
                && matches!(self.apply_to, ApplyTo::All | ApplyTo::Exchanges);
        };
        let is_meant = match self.apply_to {
            ApplyTo::All | ApplyTo::Queues => true,
            ApplyTo::Exchanges => false,
            ApplyTo::ClassicQueues => queue == QueueType::Classic,
            ApplyTo::QuorumQueues => queue == QueueType::Quorum,
            ApplyTo::Streams => queue == QueueType::Stream,
        };
        let mut keys = self.definition.iter().filter_map(|(key, _)| PolicyKey::find(key));
        is_meant && keys.all(|key| key.types.contains(&queue))
    }
}
