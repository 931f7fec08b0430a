//! What brokers keep in memory about the handlers of applications.

use serde::{Deserialize, Serialize};

/// Failures of an application's handler.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandlerFailures {
    /// Number of failures.
    pub count: u64,
    /// The text of the last one.
    pub last_error: String,
    /// When the last one was reported, in milliseconds since the Unix epoch.
    pub last_ms: i64,
}

impl HandlerFailures {
    /// The part of an error's text that is kept, in bytes.
    pub const MAX_ERROR_BYTES: usize = 1_024;

    /// Cuts `error` to [`Self::MAX_ERROR_BYTES`].
    #[must_use]
    pub fn new(count: u64, error: &str, last_ms: i64) -> Self {
        let last_error = error[..error.floor_char_boundary(Self::MAX_ERROR_BYTES)].to_owned();
        Self { count, last_error, last_ms }
    }

    /// Adds other failures. The later text stays.
    pub fn merge(&mut self, other: Self) {
        self.count = self.count.saturating_add(other.count);
        if other.last_ms >= self.last_ms {
            (self.last_error, self.last_ms) = (other.last_error, other.last_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_error_is_cut_between_characters() {
        assert_eq!(HandlerFailures::new(1, &"€".repeat(400), 0).last_error, "€".repeat(341));
    }

    #[test]
    fn merging_adds_the_counts_and_keeps_the_later_text() {
        let mut all = HandlerFailures::new(2, "later", 20);
        all.merge(HandlerFailures::new(3, "earlier", 10));
        assert_eq!(all, HandlerFailures::new(5, "later", 20));
        all.merge(HandlerFailures::new(u64::MAX, "last", 30));
        assert_eq!(all, HandlerFailures::new(u64::MAX, "last", 30));
    }
}
