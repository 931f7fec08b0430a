//! How many records a group member may have uncommitted, and how many go into one response. A pure state machine.
//!
//! A rebalance waits only while the member keeps committing, and most consumers commit once per response. A response therefore
//! holds about a second of work. The window holds a few responses, which bounds how long the rebalance takes.

use std::time::Duration;

use tokio::time::Instant;

const RESPONSES_PER_WINDOW: usize = 4;
/// As many records as the largest byte window holds.
const MAX_WINDOW: usize = 1 << 24;
/// A window that has grown without commits is filled with at most about this many responses.
const MAX_RESPONSES: usize = 4_096;
/// A response has at most this many times the records that the pace was measured with.
const GROWTH: usize = 4;
/// The work in one response.
const RESPONSE_TIME: Duration = Duration::from_secs(1);
/// The most work in one response, for a consumer that is slow even with a single record.
const MAX_RESPONSE_TIME: Duration = Duration::from_secs(5);
/// A full window doubles after at least this long without a commit, because the consumer may commit only every so many records.
const PATIENCE: Duration = Duration::from_secs(1);
/// A lenient stream ignores its window after at least this long without a commit. A second of work fits in.
const LENIENT_PATIENCE: Duration = Duration::from_millis(1_250);
/// The longest patience for a lenient stream whose consumer commits in batches and has caught up. It covers a timer of one second
/// and one response.
const BATCH_PATIENCE: Duration = Duration::from_millis(2_500);
/// The window of a lenient stream grows by this factor when the consumer commits a batch and has little left.
const LENIENT_GROWTH: usize = 8;
/// While the window is ignored, a response has this fraction of the uncommitted records. The early ones are small enough for a
/// slow consumer, and the whole byte window takes fewer than 200.
const OPEN_SHARE: usize = 16;
/// The longest patience, for a consumer whose commits show that it is busy.
const MAX_PATIENCE: Duration = Duration::from_secs(10);

/// What has been committed since the last look at the group's offsets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) records: usize,
    /// The responses with records that are now committed completely.
    pub(super) responses: usize,
}

/// The progress since a point in time.
#[derive(Clone, Copy, Debug)]
struct Sample {
    since: Instant,
    progress: Progress,
}

impl Sample {
    fn new(since: Instant) -> Self {
        Self { since, progress: Progress::default() }
    }
}

#[derive(Debug)]
pub(super) struct Pace {
    /// The consumer has chosen the window, so nothing adapts.
    is_fixed: bool,
    /// The stream pauses while this many records are uncommitted.
    window: usize,
    response: usize,
    max_response_time: Duration,
    /// The time that a response takes however small it is, as far as that is known.
    overhead: Duration,
    /// The older one is measured. The newer one replaces it once it is long enough to even out the delays of polling.
    samples: [Sample; 2],
    committed_at: Instant,
    /// The last delivery within the window, commit or doubling.
    changed_at: Instant,
    min_patience: Duration,
    patience: Duration,
    /// The consumer may commit only at its end or on a timer, so an overdue commit opens the window instead of doubling it.
    is_lenient: bool,
    /// Only the byte window applies until the next commit.
    is_open: bool,
}

impl Pace {
    /// Follows a consumer that commits each response. It gets a larger window only after `revoke_timeout` without a commit.
    pub(super) fn adaptive(revoke_timeout: Duration, now: Instant) -> Self {
        let patience = revoke_timeout.max(PATIENCE);
        Self {
            is_fixed: false,
            window: RESPONSES_PER_WINDOW,
            response: 1,
            max_response_time: (revoke_timeout / 2).clamp(RESPONSE_TIME, MAX_RESPONSE_TIME),
            overhead: Duration::ZERO,
            samples: [Sample::new(now); 2],
            committed_at: now,
            changed_at: now,
            min_patience: patience,
            patience,
            is_lenient: false,
            is_open: false,
        }
    }

    /// Follows a consumer whose habits are unknown. Its stream pauses only until a commit is overdue.
    pub(super) fn lenient(revoke_timeout: Duration, now: Instant) -> Self {
        Self {
            min_patience: LENIENT_PATIENCE,
            patience: LENIENT_PATIENCE,
            is_lenient: true,
            ..Self::adaptive(revoke_timeout, now)
        }
    }

    pub(super) fn fixed(window: usize, now: Instant) -> Self {
        let response = (window / RESPONSES_PER_WINDOW).max(1);
        Self { is_fixed: true, window, response, ..Self::adaptive(Duration::ZERO, now) }
    }

    /// Whether the window will soon hold records back.
    pub(super) fn is_nearly_full(&self, uncommitted: usize, now: Instant) -> bool {
        2 * uncommitted >= self.window && (!self.is_lenient || !self.is_commit_overdue(now))
    }

    fn is_commit_overdue(&self, now: Instant) -> bool {
        now - self.changed_at >= self.patience
    }

    /// Whether a response may be sent now.
    pub(super) fn admits(&self, uncommitted: usize) -> bool {
        uncommitted < self.window || self.is_open
    }

    /// The most records for the next response.
    pub(super) fn response_records(&self, uncommitted: usize) -> usize {
        if self.is_fixed {
            return self.response.min(self.window.saturating_sub(uncommitted));
        }
        if self.is_open {
            return self.response.max(uncommitted / OPEN_SHARE);
        }
        self.response.max(self.window / MAX_RESPONSES)
    }

    /// Records were delivered, while `uncommitted` earlier ones were outstanding.
    pub(super) fn delivered(&mut self, uncommitted: usize, now: Instant) {
        if uncommitted < self.window {
            self.changed_at = now;
        }
        // The time in which the consumer had nothing to do says nothing about its pace.
        if uncommitted == 0 {
            (self.samples, self.committed_at) = ([Sample::new(now); 2], now);
        }
    }

    /// The consumer has committed `step`, which leaves `uncommitted` records.
    pub(super) fn committed(&mut self, step: Progress, uncommitted: usize, now: Instant) {
        if self.is_fixed || step.records == 0 {
            return;
        }
        for Sample { progress, .. } in &mut self.samples {
            progress.records += step.records;
            progress.responses += step.responses;
        }
        self.is_open = false;
        self.size_responses(now);
        if now - self.samples[1].since >= RESPONSE_TIME {
            self.samples = [self.samples[1], Sample::new(now)];
        }
        // A consumer that commits several responses at once needs room for its next batch while this one is committed.
        let is_batch = step.responses > 1;
        let has_work = uncommitted >= step.records;
        let batches = match (is_batch, has_work) {
            (false, _) => 0,
            (true, false) if self.is_lenient => step.records * LENIENT_GROWTH,
            (true, _) => step.records * 5 / 2,
        };
        self.window = (self.response * RESPONSES_PER_WINDOW).max(batches).min(MAX_WINDOW);
        let interval = now - self.committed_at;
        let expected = match (is_batch, has_work) {
            (false, true) => MAX_PATIENCE,
            (false, false) | (true, true) => 3 * interval,
            (true, false) if self.is_lenient => (3 * interval).min(BATCH_PATIENCE),
            // It was waiting for the window.
            (true, false) => Duration::ZERO,
        };
        self.patience = expected.min(MAX_PATIENCE).max(self.min_patience);
        (self.committed_at, self.changed_at) = (now, now);
    }

    fn size_responses(&mut self, now: Instant) {
        let Sample { since, progress: Progress { records, responses } } = self.samples[0];
        let elapsed = now - since;
        if let Some(each) = elapsed.checked_div(u32::try_from(responses).unwrap_or(u32::MAX)) {
            self.overhead = if records == responses { each } else { self.overhead.min(each) };
        }
        // Otherwise a consumer with a high cost per response, such as a bulk insert, would stay at one record each.
        let time = (self.overhead * 5 / 2).clamp(RESPONSE_TIME, self.max_response_time);
        let fitting = records as u128 * time.as_micros() / elapsed.as_micros().max(1);
        let proven = self.response.max(GROWTH * records).min(MAX_WINDOW);
        self.response = usize::try_from(fitting).unwrap_or(usize::MAX).clamp(1, proven);
    }

    /// Doubles or ignores a window that has been full for too long.
    pub(super) fn tick(&mut self, uncommitted: usize, now: Instant) {
        if self.is_fixed || uncommitted < self.window || !self.is_commit_overdue(now) {
            return;
        }
        if self.is_lenient {
            self.is_open = true;
        } else {
            (self.window, self.changed_at) = ((2 * self.window).min(MAX_WINDOW), now);
            // The consumer may also have slowed down.
            self.response = self.response.div_ceil(2);
        }
    }
}

#[cfg(test)]
mod tests;
