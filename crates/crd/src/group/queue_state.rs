//! The state of a queue in its status. It changes seldom, so that a queue whose load is steady causes no writes.

use tidemill_queue::QueueActivity as QueueState;

use super::{ConsumerGroupStatus, STEADY_MS};
use crate::plan::QueueSeen;

/// A queue that has run out of messages stays active for this long, in ms, because the next one often follows soon.
const IDLE_MS: u64 = 600_000;

/// The state of a queue from a single observation, as commands show it: `empty`, `active`, `waiting`, `paused` or `unknown`.
#[must_use]
pub fn current_queue_state(is_paused: bool, counts: Option<QueueSeen>) -> String {
    QueueState::word(is_paused, counts.map(|counts| (counts.in_flight, not_in_flight(counts))))
}

fn not_in_flight(counts: QueueSeen) -> u64 {
    counts.waiting.saturating_add(counts.held_back)
}

/// Follows the counts of one queue from one reconcile to the next.
#[derive(Clone, Debug, Default)]
pub(super) struct QueueTracker {
    shown: Option<QueueState>,
    /// Since when every observation has contradicted `shown`.
    outdated_ms: Option<u64>,
    acknowledged: Option<u64>,
    /// When workers were last seen, or else the first observation.
    worked_ms: Option<u64>,
}

impl QueueTracker {
    /// Continues from a status. One without a lag was not written from a queue's counts, so its state means nothing.
    pub(super) fn new(status: &ConsumerGroupStatus) -> Self {
        let text = status.state.as_deref().filter(|_| status.lag_bucket.is_some());
        let all = [QueueState::Empty, QueueState::Active, QueueState::Waiting, QueueState::Paused];
        Self { shown: all.into_iter().find(|state| Some(state.text()) == text), ..Self::default() }
    }

    /// Returns the state to show, if one is known. Missing counts change nothing.
    pub(super) fn step(&mut self, now_ms: u64, counts: Option<QueueSeen>) -> Option<&'static str> {
        if let Some(counts) = counts {
            let current = Some(self.observe(now_ms, counts));
            // The observations need not agree with each other: a queue that alternates between Active and Waiting is not Empty.
            let since = *self.outdated_ms.get_or_insert(now_ms);
            // Only a person pauses or resumes a queue, so that need not wait.
            let is_immediate =
                self.shown.is_none() || [self.shown, current].contains(&Some(QueueState::Paused));
            if is_immediate || self.shown == current || now_ms.saturating_sub(since) >= STEADY_MS {
                (self.shown, self.outdated_ms) = (current, None);
            }
        }
        self.shown.map(QueueState::text)
    }

    fn observe(&mut self, now_ms: u64, counts: QueueSeen) -> QueueState {
        let before = self.acknowledged.replace(counts.acknowledged);
        let current = QueueState::of(counts.is_paused, counts.in_flight, not_in_flight(counts));
        if current == QueueState::Paused {
            return current;
        }
        if current == QueueState::Active || before.is_some_and(|before| counts.acknowledged > before) {
            self.worked_ms = Some(now_ms);
            return QueueState::Active;
        }
        let idle_ms = now_ms.saturating_sub(*self.worked_ms.get_or_insert(now_ms));
        if current == QueueState::Empty && self.shown == Some(QueueState::Active) && idle_ms < IDLE_MS {
            QueueState::Active
        } else {
            current
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{group::GroupMemory, plan::GroupSeen};

    fn status(state: &str, lag: Option<&str>) -> ConsumerGroupStatus {
        let (state, lag_bucket) = (Some(state.to_owned()), lag.map(str::to_owned));
        ConsumerGroupStatus { state, lag_bucket, members: Some(0), ..ConsumerGroupStatus::default() }
    }

    fn counts(waiting: u64, in_flight: u64, acknowledged: u64) -> Option<QueueSeen> {
        Some(QueueSeen { waiting, in_flight, acknowledged, ..QueueSeen::default() })
    }

    /// Starts an operator, reconciles every 30 seconds for an hour, and returns the writes as `SECOND STATE LAG`.
    fn writes(mut status: ConsumerGroupStatus, queue: impl Fn(u64) -> Option<QueueSeen>) -> Vec<String> {
        let (mut memory, mut written) = (GroupMemory::new(&status), Vec::new());
        for n in 0..120 {
            let mut seen = GroupSeen { is_queue: true, state: "empty".into(), ..GroupSeen::default() };
            seen.set_counts(queue(n));
            let before = status.clone();
            memory.look(n * 30_000, seen.lag, None);
            memory.report(n * 30_000, &seen, &mut status);
            if status != before {
                let [state, lag] = [&status.state, &status.lag_bucket].map(|s| s.as_deref().unwrap_or("-"));
                written.push(format!("{} {state} {lag}", n * 30));
            }
        }
        written
    }

    #[test]
    fn a_queue_with_messages_is_not_empty() {
        let backlog = |_| counts(400, 0, 0);
        assert_eq!(writes(ConsumerGroupStatus::default(), backlog), ["0 Waiting <1k"]);
        assert_eq!(writes(status("Empty", None), backlog), ["0 Waiting <1k"], "after an upgrade");
        assert_eq!(writes(status("Empty", Some("0")), backlog), ["60 Waiting <1k"]);
        assert_eq!(writes(status("Empty", Some("0")), |n| counts(400, n % 2, 0)), ["60 Waiting <1k"]);
        let delayed = |_| Some(QueueSeen { held_back: 3, ..QueueSeen::default() });
        assert_eq!(writes(status("Empty", Some("0")), delayed), ["60 Waiting 0"]);
    }

    #[test]
    fn workers_that_start_stop_and_finish_are_shown() {
        let crash = |n: u64| if n < 10 { counts(400, 1, n) } else { counts(400, 0, 9) };
        assert_eq!(writes(status("Waiting", Some("<1k")), crash), ["60 Active <1k", "360 Waiting <1k"]);
        assert_eq!(
            writes(status("Active", Some("<1k")), |_| counts(0, 0, 9)),
            ["60 Active 0", "660 Empty 0"]
        );
    }

    #[test]
    fn a_pause_is_shown_at_once() {
        let paused =
            |n: u64| Some(QueueSeen { waiting: 400, is_paused: (2..9).contains(&n), ..QueueSeen::default() });
        assert_eq!(writes(status("Waiting", Some("<1k")), paused), ["60 Paused <1k", "270 Waiting <1k"]);
    }

    #[test]
    fn a_steady_load_causes_no_writes() {
        let none = Vec::<String>::new();
        assert_eq!(writes(status("Active", Some("0")), |n| counts(0, n / 5 % 2, n * 100)), none, "busy");
        assert_eq!(writes(status("Active", Some("<1k")), |n| counts(400 + n, 0, n)), none, "behind");
        assert_eq!(writes(status("Active", Some("0")), |n| counts(0, 0, n / 10)), none, "a job in 5 minutes");
        assert_eq!(writes(status("Empty", Some("0")), |n| counts(0, 0, n / 40)), none, "a job in 20 minutes");
        assert_eq!(writes(status("Waiting", Some("<1k")), |_| counts(400, 0, 7)), none, "no worker");
    }

    #[test]
    fn unknown_counts_keep_the_last_state_and_never_mean_empty() {
        assert_eq!(writes(status("Waiting", Some("<1k")), |_| None), Vec::<String>::new());
        assert_eq!(writes(status("Empty", None), |_| None), ["0 - -"]);
    }
}
