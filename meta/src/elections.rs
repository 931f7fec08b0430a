//! Delays this member's next election while the current one may still succeed.
//!
//! An election needs several durable votes, one after the other. On a slow disk that takes longer than the election timeout, so without
//! this delay each election would be interrupted by the next.

use std::time::Duration;

use tidemill_runtime::retry::Backoff;
use tokio::{sync::watch, time::sleep};

use crate::{log::VoteWrite, types::Raft};

/// The longest delay that failed elections add.
const MAX_BACKOFF: Duration = Duration::from_secs(8);

/// Computes the delay after each vote. Pure, except for jitter.
#[derive(Debug)]
struct Pacing {
    backoff: Backoff,
    term: u64,
    /// Terms in a row in which this member has seen no leader.
    leaderless: u32,
}

impl Pacing {
    fn new(election_timeout: Duration) -> Self {
        Self { backoff: Backoff::new(election_timeout, MAX_BACKOFF), term: 0, leaderless: 0 }
    }

    /// The delay after a vote whose write took `took`.
    fn delay(&mut self, term: u64, has_leader: bool, took: Duration) -> Duration {
        if has_leader {
            self.leaderless = 0;
        } else if term != self.term {
            self.leaderless = self.leaderless.saturating_add(1);
        }
        self.term = term;
        // The other side has to write a vote too, and may first have to finish a write that is in progress.
        let other_disks = Backoff::new(took * 4, took * 4).delay(0);
        other_disks + self.leaderless.checked_sub(2).map_or(Duration::ZERO, |n| self.backoff.delay(n))
    }
}

/// Turns Raft's election timer off from the start of each vote's write until its delay has passed.
pub(crate) async fn run(raft: Raft, mut writes: watch::Receiver<VoteWrite>) {
    let mut pacing = Pacing::new(Duration::from_millis(raft.config().election_timeout_max));
    let mut delay = None;
    loop {
        tokio::select! {
            biased;
            changed = writes.changed() => {
                if changed.is_err() {
                    return;
                }
                raft.runtime_config().elect(false);
                delay = match *writes.borrow_and_update() {
                    VoteWrite::Pending => None,
                    VoteWrite::Done { vote, took } => Some(pacing.delay(vote.leader_id.term, vote.committed, took)),
                };
            }
            () = sleep(delay.unwrap_or_default()), if delay.is_some() => {
                raft.runtime_config().elect(true);
                delay = None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(1);

    fn assert_between(delay: Duration, min_ms: u128, max_ms: u128) {
        // The jitter is rounded.
        assert!((min_ms.saturating_sub(1)..=max_ms).contains(&delay.as_millis()), "{delay:?}");
    }

    #[test]
    fn the_delay_doubles_while_elections_fail_and_ends_with_a_leader() {
        let mut pacing = Pacing::new(TIMEOUT);
        for (term, max_ms) in (1..).zip([0, 1_000, 2_000, 4_000, 8_000, 8_000]) {
            assert_between(pacing.delay(term, false, Duration::ZERO), max_ms / 2, max_ms);
        }
        assert_between(pacing.delay(6, true, Duration::ZERO), 0, 0);
        assert_between(pacing.delay(7, false, Duration::ZERO), 0, 0);
    }

    #[test]
    fn a_slow_disk_delays_even_the_first_retry() {
        assert_between(Pacing::new(TIMEOUT).delay(1, false, Duration::from_millis(1_200)), 2_400, 4_800);
    }
}
