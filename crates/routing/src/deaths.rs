//! The history of a dead letter, which travels in its header [`DEATHS_HEADER`](crate::DEATHS_HEADER).

use serde::{Deserialize, Serialize};

/// The most entries of a history. Beyond it, the oldest one that is not the first is forgotten.
const MAX_ENTRIES: usize = 64;
/// The one reason that needs a decision of a consumer, and so ends no cycle.
const REJECTED: &str = "rejected";

/// The times that one queue has given a message up for one reason.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Death {
    /// The queue.
    pub queue: String,
    /// As in the header `tidemill-dead-letter-reason`, such as `rejected` or `expired`.
    pub reason: String,
    /// How often.
    pub count: u64,
    /// When it first happened, in ms since the Unix epoch.
    pub time_ms: i64,
    /// The exchange that the message had been published to then. It is empty for the default exchange.
    pub exchange: String,
    /// The routing keys that it had then, without the hidden ones.
    pub keys: Vec<String>,
    /// Whether this was the first time that any queue gave the message up.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub first: bool,
}

/// The history of a dead letter, with the most recent entry first. Its text form is a JSON array.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Deaths(Vec<Death>);

impl Deaths {
    /// Reads the value of the header. A malformed one counts as no history.
    #[must_use]
    pub fn parse(value: &[u8]) -> Self {
        let mut entries: Vec<Death> = serde_json::from_slice(value).unwrap_or_default();
        entries.truncate(MAX_ENTRIES);
        Self(entries)
    }

    /// The value of the header.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        // Strings and integers always have a JSON form.
        serde_json::to_vec(&self.0).unwrap_or_default()
    }

    /// The entries, the most recent first.
    #[must_use]
    pub fn entries(&self) -> &[Death] {
        &self.0
    }

    /// The entry of the first time that a queue gave the message up.
    #[must_use]
    pub fn first(&self) -> Option<&Death> {
        self.0.iter().find(|death| death.first).or(self.0.last())
    }

    /// Adds a death, whose `count` and `first` are ignored. An entry with its queue and reason is counted instead.
    pub fn record(&mut self, death: Death) {
        let same = self.0.iter().position(|known| known.queue == death.queue && known.reason == death.reason);
        let mut entry = match same {
            Some(index) => self.0.remove(index),
            None => Death { count: 0, first: self.0.is_empty(), ..death },
        };
        entry.count = entry.count.saturating_add(1);
        if self.0.len() >= MAX_ENTRIES {
            self.0.remove(self.0.iter().rposition(|known| !known.first).unwrap_or(0));
        }
        self.0.insert(0, entry);
    }

    /// Whether the message has been in `queue`, and no consumer has rejected it there or since. It would then circle forever.
    #[must_use]
    pub fn is_cycle(&self, queue: &str) -> bool {
        self.0.iter().take_while(|death| death.reason != REJECTED).any(|death| death.queue == queue)
    }
}
