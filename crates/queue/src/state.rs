//! The state of a queue, as commands, the console and a ConsumerGroup's status show it.

/// What a queue is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueActivity {
    /// It has no messages.
    Empty,
    /// Workers hold messages.
    Active,
    /// It has messages, and no worker holds one.
    Waiting,
    /// Its deliveries are paused.
    Paused,
}

impl QueueActivity {
    /// The state of a queue with `in_flight` leased messages and `others` that are available, unread, delayed or being moved.
    #[must_use]
    pub fn of(is_paused: bool, in_flight: u64, others: u64) -> Self {
        match (is_paused, in_flight, others) {
            (true, ..) => Self::Paused,
            (false, 1.., _) => Self::Active,
            (false, 0, 1..) => Self::Waiting,
            (false, 0, 0) => Self::Empty,
        }
    }

    /// Its name in a resource's status. Commands and the console show it in lower case.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Active => "Active",
            Self::Waiting => "Waiting",
            Self::Paused => "Paused",
        }
    }

    /// The word that commands and the console show. `counts` are the last two arguments of [`Self::of`], if they are known.
    #[must_use]
    pub fn word(is_paused: bool, counts: Option<(u64, u64)>) -> String {
        match counts.or(is_paused.then_some((0, 0))) {
            Some((in_flight, others)) => Self::of(is_paused, in_flight, others).text().to_lowercase(),
            None => "unknown".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_pause_is_known_without_counts() {
        let all = [None, Some((0, 0)), Some((0, 3)), Some((1, 3))];
        assert_eq!(all.map(|c| QueueActivity::word(false, c)), ["unknown", "empty", "waiting", "active"]);
        assert_eq!(all.map(|c| QueueActivity::word(true, c)), ["paused"; 4]);
    }
}
