//! Keeps a stream from falling silent while its window of records is full. A pure state machine.
//!
//! A program that sets no option may commit only at its end or on a timer, and may take silence for the end of its backlog. It
//! looks like a slow consumer until its first commit. So a full window slows its stream down to one small response after each
//! pause, and no longer applies once a commit is overdue.

use std::time::Duration;

use tokio::time::Instant;

/// The pause for a consumer that may be waiting for records.
const MIN_PAUSE: Duration = Duration::from_millis(100);
/// The pause for a consumer that has work left. Programs stop after as little as half a second of silence.
const MAX_PAUSE: Duration = Duration::from_millis(300);
/// The longest wait for a consumer that commits in batches and has caught up. It covers a timer of one second and one response.
const BATCH_PATIENCE: Duration = Duration::from_millis(2_500);
/// A small response has this fraction of a usual one, so that it holds less work than a pause lasts.
const SMALL_SHARE: usize = 8;
/// A growing response has this fraction of the uncommitted records. The early ones are small enough for a slow consumer, and
/// the whole byte window takes fewer than 200.
const GROWING_SHARE: usize = 16;
/// One in this many responses has at least two records, which shows whether the consumer's time depends on their number.
const PROBE_INTERVAL: usize = 4;

#[derive(Debug)]
pub(super) struct Trickle {
    pause: Duration,
    sent_at: Instant,
    first_commit: Option<Instant>,
    /// The pause has passed.
    is_due: bool,
    /// A commit is overdue, so only the byte window applies until the next one.
    is_open: bool,
    /// Larger responses would not make the consumer faster, or it keeps up with small ones.
    stays_small: bool,
    /// The responses that have passed a full window.
    responses: usize,
}

impl Trickle {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            pause: MIN_PAUSE,
            sent_at: now,
            first_commit: None,
            is_due: false,
            is_open: false,
            stays_small: false,
            responses: 0,
        }
    }

    /// Whether a response may pass the full window now.
    pub(super) fn admits(&self) -> bool {
        self.is_due || self.is_open
    }

    /// When [`Self::tick`] will admit the next response.
    pub(super) fn due_at(&self) -> Option<Instant> {
        (!self.admits()).then(|| self.sent_at + self.pause)
    }

    /// The most records for a response that passes the full window. One within the window has `usual` records.
    pub(super) fn response_records(&self, usual: usize, uncommitted: usize) -> usize {
        let least = if self.responses.is_multiple_of(PROBE_INTERVAL) { 2 } else { 1 };
        if self.is_open {
            usual.max(uncommitted / GROWING_SHARE)
        } else if self.stays_small {
            least.max(usual / SMALL_SHARE)
        } else {
            least.max(uncommitted / GROWING_SHARE)
        }
    }

    pub(super) fn delivered(&mut self, was_full: bool, now: Instant) {
        (self.sent_at, self.is_due) = (now, false);
        self.responses += usize::from(was_full);
    }

    /// The consumer has committed, and is expected to do so again after `interval`. Returns when that commit will be overdue.
    pub(super) fn committed(
        &mut self,
        interval: Duration,
        is_batch: bool,
        has_work: bool,
        now: Instant,
    ) -> Duration {
        let committing_for = now - *self.first_commit.get_or_insert(now);
        self.is_open = false;
        self.pause = if has_work { interval.clamp(MIN_PAUSE, MAX_PAUSE) } else { MIN_PAUSE };
        match (is_batch, has_work) {
            // One that has been committing for long is more likely to have slowed down than to have stopped.
            (_, true) => (3 * interval).max(committing_for),
            (false, false) => 3 * interval,
            (true, false) => (3 * interval).min(BATCH_PATIENCE),
        }
    }

    /// The consumer has taken `elapsed` for `records` in `responses`, and takes `overhead` for a response with one record.
    ///
    /// One that pays for each response, as a bulk insert does, would fall ever further behind with small ones.
    pub(super) fn measured(
        &mut self,
        records: usize,
        responses: usize,
        elapsed: Duration,
        overhead: Duration,
    ) {
        if 2 * overhead <= MAX_PAUSE {
            self.stays_small = true;
        } else if records > responses {
            // Halfway between the time if only responses count and the time if only records do.
            self.stays_small =
                2 * elapsed.as_micros() >= overhead.as_micros() * (records + responses) as u128;
        }
    }

    /// The window is full.
    pub(super) fn tick(&mut self, is_commit_overdue: bool, now: Instant) {
        self.is_due |= now >= self.sent_at + self.pause;
        self.is_open |= is_commit_overdue;
    }
}
