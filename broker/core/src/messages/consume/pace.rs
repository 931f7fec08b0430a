//! How many records a group member may have uncommitted, and how many go into one response. A pure state machine.
//!
//! A rebalance waits only while the member keeps committing, and most consumers commit once per response. A response therefore
//! holds about a second of work. The window holds a few responses, which bounds how long the rebalance takes.

use std::time::Duration;

use tokio::time::Instant;

/// The window before the first commit. Responses have one record until then.
const FIRST_WINDOW: usize = 16;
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
/// A full window doubles after this long without a commit, because the consumer may commit only every so many records.
const PATIENCE: Duration = Duration::from_secs(1);
/// The same at most, for a consumer whose commits show that it is busy.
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
    window: usize,
    response: usize,
    max_response_time: Duration,
    /// The time that a response takes however small it is, as far as that is known.
    overhead: Duration,
    /// The older one is measured. The newer one replaces it once it is long enough to even out the delays of polling.
    samples: [Sample; 2],
    committed_at: Instant,
    /// The last delivery, commit or doubling.
    changed_at: Instant,
    min_patience: Duration,
    patience: Duration,
}

impl Pace {
    /// Follows the consumer. One that `commits_each_response` gets a larger window only after `revoke_timeout` without a commit.
    pub(super) fn adaptive(revoke_timeout: Duration, commits_each_response: bool, now: Instant) -> Self {
        let patience = if commits_each_response { revoke_timeout.max(PATIENCE) } else { PATIENCE };
        Self {
            is_fixed: false,
            window: if commits_each_response { RESPONSES_PER_WINDOW } else { FIRST_WINDOW },
            response: 1,
            max_response_time: (revoke_timeout / 2).clamp(RESPONSE_TIME, MAX_RESPONSE_TIME),
            overhead: Duration::ZERO,
            samples: [Sample::new(now); 2],
            committed_at: now,
            changed_at: now,
            min_patience: patience,
            patience,
        }
    }

    pub(super) fn fixed(window: usize, now: Instant) -> Self {
        let response = (window / RESPONSES_PER_WINDOW).max(1);
        Self { is_fixed: true, window, response, ..Self::adaptive(Duration::ZERO, false, now) }
    }

    /// The stream pauses while this many records are uncommitted.
    pub(super) fn window(&self) -> usize {
        self.window
    }

    /// The most records for the next response.
    pub(super) fn response_records(&self, uncommitted: usize) -> usize {
        if self.is_fixed {
            return self.response.min(self.window.saturating_sub(uncommitted));
        }
        self.response.max(self.window / MAX_RESPONSES)
    }

    /// Records were delivered, while `uncommitted` earlier ones were outstanding.
    pub(super) fn delivered(&mut self, uncommitted: usize, now: Instant) {
        self.changed_at = now;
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
        self.size_responses(now);
        if now - self.samples[1].since >= RESPONSE_TIME {
            self.samples = [self.samples[1], Sample::new(now)];
        }
        // A consumer that commits several responses at once needs room for its next batch while this one is committed.
        let is_batch = step.responses > 1;
        let batches = if is_batch { step.records * 5 / 2 } else { 0 };
        self.window = (self.response * RESPONSES_PER_WINDOW).max(batches).min(MAX_WINDOW);
        let has_work = uncommitted >= step.records;
        let expected = match (is_batch, has_work) {
            (false, true) => MAX_PATIENCE,
            (false, false) | (true, true) => 3 * (now - self.committed_at),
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

    /// Doubles a window that has been full for too long. The consumer may also have slowed down, so responses get smaller.
    pub(super) fn tick(&mut self, uncommitted: usize, now: Instant) {
        if !self.is_fixed && uncommitted >= self.window && now - self.changed_at >= self.patience {
            (self.window, self.changed_at) = ((2 * self.window).min(MAX_WINDOW), now);
            self.response = self.response.div_ceil(2);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    /// A consumer with an endless backlog, in simulated time. The stream learns of its commits every 10 ms.
    struct Run {
        pace: Pace,
        start: Instant,
        ms: u64,
        record_us: u64,
        response_us: u64,
        /// Whether it commits after a response, given the records and the milliseconds since its last commit.
        commits: fn(usize, u64) -> bool,
        received: VecDeque<usize>,
        worked_us: u64,
        handled: Progress,
        unseen: Progress,
        uncommitted: usize,
        committed_ms: u64,
    }

    #[derive(Debug, Default)]
    struct Seen {
        records: usize,
        longest_silence_ms: u64,
        most_uncommitted: usize,
    }

    fn consumer(record_us: u64) -> Run {
        let start = Instant::now();
        Run {
            pace: Pace::adaptive(TIMEOUT, false, start),
            start,
            ms: 0,
            record_us,
            response_us: 2_000,
            commits: |_, _| true,
            received: VecDeque::new(),
            worked_us: 0,
            handled: Progress::default(),
            unseen: Progress::default(),
            uncommitted: 0,
            committed_ms: 0,
        }
    }

    impl Run {
        fn run(&mut self, seconds: u64) -> Seen {
            let mut seen = Seen::default();
            for _ in 0..seconds * 100 {
                let now = self.start + Duration::from_millis(self.ms);
                let step = std::mem::take(&mut self.unseen);
                self.uncommitted -= step.records;
                self.pace.committed(step, self.uncommitted, now);
                self.pace.tick(self.uncommitted, now);
                while self.uncommitted < self.pace.window().min(60_000) {
                    let records = self.pace.response_records(self.uncommitted).min(1_000);
                    self.pace.delivered(self.uncommitted, now);
                    self.uncommitted += records;
                    self.received.push_back(records);
                }
                self.ms += 10;
                seen.records += self.work();
                seen.longest_silence_ms = seen.longest_silence_ms.max(self.ms - self.committed_ms);
                seen.most_uncommitted = seen.most_uncommitted.max(self.uncommitted);
            }
            seen
        }

        fn work(&mut self) -> usize {
            let mut done = 0;
            self.worked_us += 10_000;
            while let Some(&records) = self.received.front() {
                let cost = self.response_us + self.record_us * records as u64;
                let Some(left) = self.worked_us.checked_sub(cost) else { return done };
                self.worked_us = left;
                self.received.pop_front();
                done += records;
                self.handled.records += records;
                self.handled.responses += 1;
                if (self.commits)(self.handled.records, self.ms - self.committed_ms) {
                    let handled = std::mem::take(&mut self.handled);
                    self.unseen.records += handled.records;
                    self.unseen.responses += handled.responses;
                    self.committed_ms = self.ms;
                }
            }
            self.worked_us = 0;
            done
        }
    }

    #[test]
    fn a_slow_consumer_commits_often_and_holds_seconds_of_work() {
        for record_ms in [3, 50, 500] {
            let seen = consumer(record_ms * 1_000).run(60);
            assert!(seen.longest_silence_ms <= 2_000, "{record_ms} ms: {seen:?}");
            assert!(seen.most_uncommitted as u64 * record_ms <= 10_000, "{record_ms} ms: {seen:?}");
            assert!(seen.records as u64 * record_ms >= 55_000, "{record_ms} ms: {seen:?}");
        }
    }

    #[test]
    fn a_fast_consumer_reaches_full_responses_within_its_first_second() {
        // With full responses from the start, it would handle 250 000 records.
        let seen = consumer(2).run(1);
        assert!(seen.records >= 225_000, "{seen:?}");
    }

    #[test]
    fn the_window_shrinks_when_the_consumer_slows_down() {
        let mut run = consumer(10_000);
        assert!(run.run(20).most_uncommitted >= 300);
        run.record_us = 80_000;
        run.run(60);
        let seen = run.run(20);
        assert!(seen.most_uncommitted <= 100 && seen.longest_silence_ms <= 2_000, "{seen:?}");
    }

    #[test]
    fn a_consumer_that_commits_every_so_many_records_does_not_stall() {
        let mut run = Run { commits: |records, _| records >= 5_000, response_us: 10, ..consumer(1_000) };
        assert!(run.run(30).records >= 15_000);
        let seen = run.run(60);
        assert!(seen.records >= 55_000 && seen.most_uncommitted <= 20_000, "{seen:?}");
    }

    #[test]
    fn a_consumer_that_commits_every_few_seconds_does_not_stall() {
        let mut run = Run { commits: |_, ms| ms >= 5_000, response_us: 10, ..consumer(3_000) };
        run.run(20);
        let seen = run.run(60);
        assert!(seen.records >= 18_000 && seen.longest_silence_ms < 10_000, "{seen:?}");
    }

    #[test]
    fn a_high_cost_per_response_does_not_keep_responses_small() {
        let mut run = Run { response_us: 1_500_000, ..consumer(100) };
        run.run(300);
        let seen = run.run(60);
        assert!(seen.records >= 30_000, "{seen:?}");
    }

    #[test]
    fn a_consumer_that_commits_each_response_keeps_a_small_window_however_slow_it_is() {
        let mut run = consumer(20_000_000);
        run.pace = Pace::adaptive(Duration::from_secs(300), true, run.start);
        assert_eq!(run.run(200).most_uncommitted, 4);
    }

    #[test]
    fn a_fixed_window_is_never_exceeded_and_never_grows() {
        let mut run = Run { commits: |_, _| false, ..consumer(1) };
        run.pace = Pace::fixed(10, run.start);
        run.run(30);
        assert_eq!((run.uncommitted, run.handled.responses), (10, 5));
    }
}
