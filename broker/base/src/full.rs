//! Why a queue refuses a message. All causes share the subcode `QUEUE_FULL`, and the error's metadata tells them apart.

use tidemill_types::{GroupName, Subcode};

use crate::error::RequestError;

const CAUSE_KEY: &str = "cause";
const QUEUE_KEY: &str = "queue";

/// The cause of a `QUEUE_FULL`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Full {
    /// The user's length limit.
    Length,
    /// The length limit, while consumers are about to make room.
    Credit,
    /// The memory of a temporary queue.
    Memory,
    /// The same, and no message has left the queue for a long time.
    Unread,
    /// The memory of a stored queue's index or deduplication window.
    State,
}

impl Full {
    const ALL: [Self; 5] = [Self::Length, Self::Credit, Self::Memory, Self::Unread, Self::State];

    fn name(self) -> &'static str {
        match self {
            Self::Length => "LENGTH_LIMIT",
            Self::Credit => "CONSUMER_CREDIT",
            Self::Memory => "MEMORY",
            Self::Unread => "MEMORY_UNREAD",
            Self::State => "STATE",
        }
    }

    /// `None` for any other error.
    pub fn of(error: &RequestError) -> Option<Self> {
        let named = || Self::ALL.into_iter().find(|cause| extra(error, CAUSE_KEY) == Some(cause.name()));
        error.has_subcode(Subcode::QUEUE_FULL).then(|| named().unwrap_or(Self::State))
    }

    /// A `QUEUE_FULL` with this cause and message.
    pub fn error(self, why: String) -> RequestError {
        RequestError::overloaded(why).with_subcode(Subcode::QUEUE_FULL).with(CAUSE_KEY, self.name())
    }
}

fn extra<'a>(error: &'a RequestError, key: &str) -> Option<&'a str> {
    error.details().extra.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str())
}

/// The error for a message that a stored queue refuses at its length limit.
pub fn queue_full(queue: &GroupName) -> RequestError {
    let why = format!(
        "queue {queue} is at its length limit and refuses the message. Send again after some have left"
    );
    Full::Length.error(why).with(QUEUE_KEY, queue.as_str())
}

/// The error for a message that a temporary queue refuses.
pub fn temporary_full(name: &GroupName, cause: Full) -> RequestError {
    let why = match cause {
        Full::Length | Full::Credit => "it is at its length limit. Send again after some have left",
        Full::Unread => {
            "its memory is full, and nobody reads it. Consume or purge it, or raise memory-bytes of the brokers"
        }
        Full::Memory | Full::State => {
            "its memory is full. Send again after some have left, or raise memory-bytes of the brokers"
        }
    };
    cause.error(format!("temporary queue {name} has no room for the message: {why}"))
}

/// The queue of a [`queue_full`]. It need not be the one that the message was sent to, because queues can share a topic.
pub fn refusing_queue(error: &RequestError) -> Option<GroupName> {
    GroupName::new(extra(error, QUEUE_KEY).filter(|_| error.is_length_limit())?).ok()
}

impl RequestError {
    /// Whether the length limit of a queue refused the request.
    #[must_use]
    pub fn is_length_limit(&self) -> bool {
        Full::of(self) == Some(Full::Length)
    }
}
