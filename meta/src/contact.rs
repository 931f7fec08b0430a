//! How recently a follower heard from the leader, and how old its state is. Pure: times come in as values.

use std::time::Duration;

use tokio::time::Instant;

/// What a follower knows from the appends and heartbeats that it accepted.
#[derive(Debug)]
pub(crate) struct Contact {
    heard: Instant,
    /// This member has applied everything that was committed at this time.
    current: Instant,
    /// The next commit index to reach, and when the leader reported it.
    target: Option<(u64, Instant)>,
}

impl Contact {
    pub(crate) fn new(now: Instant) -> Self {
        Self { heard: now, current: now, target: None }
    }

    /// The leader reports its commit index.
    pub(crate) fn heard(&mut self, committed: u64, applied: u64, now: Instant) {
        self.heard = now;
        self.advance(applied);
        self.target.get_or_insert((committed, now));
    }

    /// The time since the leader's last message.
    pub(crate) fn silence(&self, now: Instant) -> Duration {
        now - self.heard
    }

    /// For how long this member's state may have been out of date.
    pub(crate) fn staleness(&mut self, applied: u64, now: Instant) -> Duration {
        self.advance(applied);
        now - self.current
    }

    fn advance(&mut self, applied: u64) {
        if let Some((_, at)) = self.target.take_if(|(committed, _)| *committed <= applied) {
            self.current = at;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_do_not_make_a_follower_current_that_applies_nothing() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut contact = Contact::new(start);
        contact.heard(5, 5, at(1));
        for second in 2..=9 {
            contact.heard(4 + second, 5, at(second));
        }
        assert_eq!(contact.silence(at(10)), Duration::from_secs(1));
        assert_eq!(contact.staleness(5, at(10)), Duration::from_secs(9));
        contact.heard(13, 13, at(11));
        assert_eq!(contact.staleness(13, at(11)), Duration::ZERO);
    }
}
