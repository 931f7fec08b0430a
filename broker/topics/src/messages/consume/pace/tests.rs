use std::collections::VecDeque;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(10);
/// The small records that fill the default byte window.
const BYTE_WINDOW: usize = 60_000;

/// A consumer with an endless backlog, in simulated time. The stream learns of its commits every 10 ms.
struct Run {
    pace: Pace,
    start: Instant,
    ms: u64,
    record_us: u64,
    response_us: u64,
    /// Whether it commits after a response or while it is idle, given the records and the milliseconds since its last commit.
    commits: fn(usize, u64) -> bool,
    received: VecDeque<usize>,
    worked_us: u64,
    handled: Progress,
    unseen: Progress,
    uncommitted: usize,
    committed_ms: u64,
    /// When the consumer last had work, or the byte window was full.
    busy_ms: u64,
}

#[derive(Debug, Default)]
struct Seen {
    records: usize,
    /// The longest time between two commits.
    longest_silence_ms: u64,
    /// The longest time for which the window of records left the consumer without work.
    longest_idle_ms: u64,
    most_uncommitted: usize,
}

fn consumer(record_us: u64) -> Run {
    let start = Instant::now();
    Run {
        pace: Pace::lenient(TIMEOUT, start),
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
        busy_ms: 0,
    }
}

/// One that sets `report_revocations`.
fn library(record_us: u64) -> Run {
    let run = consumer(record_us);
    Run { pace: Pace::adaptive(TIMEOUT, run.start), ..run }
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
            while self.uncommitted < BYTE_WINDOW && self.pace.admits(self.uncommitted) {
                let records = self.pace.response_records(self.uncommitted).min(1_000);
                self.pace.delivered(self.uncommitted, now);
                self.uncommitted += records;
                self.received.push_back(records);
            }
            if self.uncommitted >= BYTE_WINDOW || !self.received.is_empty() {
                self.busy_ms = self.ms;
            }
            seen.longest_idle_ms = seen.longest_idle_ms.max(self.ms - self.busy_ms);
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
            self.commit_if_due();
        }
        self.worked_us = 0;
        self.commit_if_due();
        done
    }

    fn commit_if_due(&mut self) {
        if self.handled.records > 0 && (self.commits)(self.handled.records, self.ms - self.committed_ms) {
            let handled = std::mem::take(&mut self.handled);
            self.unseen.records += handled.records;
            self.unseen.responses += handled.responses;
            self.committed_ms = self.ms;
        }
    }
}

#[test]
fn a_slow_consumer_commits_often_and_holds_seconds_of_work() {
    let runs = [3, 50, 200].map(|ms| (ms, consumer(ms * 1_000)));
    for (record_ms, mut run) in runs.into_iter().chain([3, 50, 500].map(|ms| (ms, library(ms * 1_000)))) {
        let seen = run.run(60);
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
    for (mut run, seconds) in [(library(10_000), 60), (consumer(10_000), 120)] {
        assert!(run.run(20).most_uncommitted >= 300);
        run.record_us = 80_000;
        run.run(seconds);
        let seen = run.run(20);
        assert!(seen.most_uncommitted <= 100 && seen.longest_silence_ms <= 2_000, "{seen:?}");
    }
}

#[test]
fn a_consumer_that_commits_every_so_many_records_does_not_stall() {
    let mut run = Run { commits: |records, _| records >= 5_000, response_us: 10, ..consumer(1_000) };
    assert!(run.run(30).records >= 15_000);
    let seen = run.run(60);
    assert!(seen.records >= 55_000, "{seen:?}");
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
    for response_ms in [20, 140, 200, 400, 1_000, 1_500] {
        for run in [consumer(100), library(100)] {
            let mut run = Run { response_us: response_ms * 1_000, ..run };
            run.run(300);
            let seen = run.run(60);
            // Each full response takes another 100 ms for its records.
            let most = 60_000_000 / (response_ms + 100);
            assert!(seen.records as u64 >= most * 4 / 5, "{response_ms} ms: {seen:?}");
        }
    }
}

#[test]
fn a_consumer_that_commits_each_response_keeps_a_small_window_however_slow_it_is() {
    let mut run = consumer(20_000_000);
    run.pace = Pace::adaptive(Duration::from_secs(300), run.start);
    assert_eq!(run.run(200).most_uncommitted, 4);
}

#[test]
fn no_habit_leaves_the_consumer_of_a_lenient_stream_idle_for_long() {
    let habits: [fn(usize, u64) -> bool; 5] =
        [|_, _| true, |_, _| false, |_, ms| ms >= 1_000, |_, ms| ms >= 5_000, |records, _| records >= 1_000];
    for (habit, commits) in habits.into_iter().enumerate() {
        for (record_us, response_us) in [(2, 10), (20_000, 2_000), (1_000_000, 0), (100, 700_000)] {
            let seen = Run { commits, response_us, ..consumer(record_us) }.run(120);
            assert!(
                seen.longest_idle_ms <= 2_500,
                "habit {habit}, {record_us} and {response_us} µs: {seen:?}"
            );
        }
    }
}

#[test]
fn a_consumer_that_does_not_commit_soon_gets_the_whole_byte_window() {
    let mut run = Run { commits: |_, _| false, response_us: 10, ..consumer(2) };
    assert!(run.run(2).records >= BYTE_WINDOW);
    assert!(run.handled.responses < 200, "{:?}", run.handled);
}

#[test]
fn a_consumer_that_stops_committing_gets_the_whole_byte_window() {
    for record_us in [2, 50_000] {
        let mut run = consumer(record_us);
        run.run(3);
        run.commits = |_, _| false;
        assert!(run.run(12).most_uncommitted >= BYTE_WINDOW, "{record_us} µs");
    }
}

#[test]
fn a_consumer_that_commits_on_a_timer_soon_gets_a_byte_window_for_each_commit() {
    let timers: [fn(usize, u64) -> bool; 2] = [|_, ms| ms >= 1_000, |_, ms| ms >= 5_000];
    for (seconds, commits) in [1, 5].into_iter().zip(timers) {
        let mut run = Run { commits, response_us: 10, ..consumer(2) };
        run.run(5);
        let seen = run.run(10 * seconds);
        assert!(seen.records >= 9 * BYTE_WINDOW, "{seconds} s: {seen:?}");
    }
}

#[test]
fn a_slow_consumer_that_commits_every_second_holds_seconds_of_work() {
    let seen = Run { commits: |_, ms| ms >= 1_000, ..consumer(50_000) }.run(120);
    assert!(seen.longest_silence_ms <= 4_000 && seen.most_uncommitted <= 400, "{seen:?}");
}

#[test]
fn a_very_slow_consumer_commits_within_the_revoke_timeout() {
    for record_ms in [500, 1_000] {
        let seen = consumer(record_ms * 1_000).run(600);
        assert!(seen.longest_silence_ms <= 5_000, "{record_ms} ms: {seen:?}");
    }
}

#[test]
fn a_fixed_window_is_never_exceeded_and_never_grows() {
    let mut run = Run { commits: |_, _| false, ..consumer(1) };
    run.pace = Pace::fixed(10, run.start);
    run.run(30);
    assert_eq!((run.uncommitted, run.handled.responses), (10, 5));
}
