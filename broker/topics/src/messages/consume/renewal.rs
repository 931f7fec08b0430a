//! When a group member's stream ends after its connection was renewed. A pure state machine.

use std::time::Duration;

use tokio::time::Instant;

use super::positions::{Positions, UNSEEN_COMMIT_WAIT};

/// After a pause without a commit, the stream delivers for this many revoke timeouts before it pauses again.
const RETRY_TIMEOUTS: u32 = 3;
const MIN_RETRY: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Renewal {
    revoke_timeout: Duration,
    is_pausing: bool,
    /// When the pause ends, or the next one begins.
    until: Instant,
}

impl Renewal {
    /// Begins with a pause.
    pub(super) fn new(revoke_timeout: Duration, now: Instant) -> Self {
        Self { revoke_timeout, is_pausing: true, until: now + revoke_timeout }
    }

    /// Whether the stream delivers nothing, so that the consumer can commit all that it has.
    pub(super) fn is_pausing(&self) -> bool {
        self.is_pausing
    }

    /// The consumer has committed progress, so a pause lasts for another revoke timeout.
    pub(super) fn committed(&mut self, now: Instant) {
        if self.is_pausing {
            self.until = now + self.revoke_timeout;
        }
    }

    /// Begins or ends a pause. Returns whether the stream can end without a repeat.
    pub(super) fn step(&mut self, positions: &Positions, now: Instant) -> bool {
        if !positions.has_uncommitted() {
            if !self.is_pausing {
                *self = Self::new(self.revoke_timeout, now);
            }
            self.until = self.until.min(now + UNSEEN_COMMIT_WAIT);
            return !positions.has_unseen_token() || now >= self.until;
        }
        self.alternate(now);
        false
    }

    /// Ends a pause that has lasted too long, or begins the next one.
    pub(super) fn alternate(&mut self, now: Instant) {
        if now >= self.until {
            self.is_pausing = !self.is_pausing;
            let retry = (RETRY_TIMEOUTS * self.revoke_timeout).max(MIN_RETRY);
            self.until = now + if self.is_pausing { self.revoke_timeout } else { retry };
        }
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::{Offset, PartitionId, TopicId};

    use super::*;

    const A: PartitionId = PartitionId { topic: TopicId(1), index: 0 };
    const WAIT: Duration = Duration::from_secs(10);

    /// Five records are uncommitted.
    fn delivered(now: Instant) -> Positions {
        let mut p = Positions::default();
        p.assign(&[(A, 1)], &[], now);
        p.start((A, 1), Offset(0));
        p.advance(A, Offset(5), 5, 100);
        p.issue_token();
        p
    }

    #[test]
    fn it_pauses_while_the_consumer_commits_and_ends_with_the_last_commit() {
        let now = Instant::now();
        let (mut p, mut renewal) = (delivered(now), Renewal::new(WAIT, now));
        p.committed(&[(A, Offset(4))], now);
        renewal.committed(now + WAIT / 2);
        assert!(!renewal.step(&p, now + WAIT) && renewal.is_pausing());
        p.committed(&[(A, Offset(5))], now);
        assert!(renewal.step(&p, now + WAIT));
    }

    #[test]
    fn without_a_commit_it_continues_and_pauses_again_later() {
        let now = Instant::now();
        let (p, mut renewal) = (delivered(now), Renewal::new(WAIT, now));
        for (timeouts, is_pausing) in [(0, true), (1, false), (3, false), (4, true), (5, false)] {
            assert!(!renewal.step(&p, now + timeouts * WAIT));
            assert_eq!(renewal.is_pausing(), is_pausing, "after {timeouts} timeouts");
        }
    }

    #[test]
    fn it_waits_briefly_for_a_token_whose_commit_changes_no_offset() {
        let now = Instant::now();
        let (mut p, mut renewal) = (delivered(now), Renewal::new(WAIT, now));
        p.issue_token();
        p.committed(&[(A, Offset(5))], now);
        assert!(!renewal.step(&p, now) && renewal.step(&p, now + UNSEEN_COMMIT_WAIT));
    }
}
