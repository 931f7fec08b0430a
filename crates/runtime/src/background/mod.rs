//! The driver of background rounds.
//!
//! A task has a name, triggers, a fallback interval and a function for one round. The driver decides when the next round starts,
//! retries a failed one with backoff, warns once when the failure has lasted, and stops with its process. [`Background`] knows
//! the state of every running task, for metrics and health. A broker's parts get it from `Node::background`.
//!
//! ```
//! # use std::time::Duration;
//! # use tidemill_runtime::background::{Background, Next};
//! # async fn report(_: &mut u64) -> std::io::Result<Next> { Ok(Next::Idle) }
//! # async fn example(background: &Background, changes: tokio::sync::watch::Receiver<u64>) {
//! // A round returns `()`, a `Next`, or a `Result` of either.
//! background.task("sweep").every(Duration::from_secs(5)).run(|| async {}).await;
//!
//! // State that rounds change is lent to each of them. Whatever else they borrow must be part of that state.
//! let task = background.task("report").on_change(changes).every(Duration::from_secs(60));
//! task.run_with(0, |reported| Box::pin(report(reported))).await;
//! # }
//! ```

mod status;
#[cfg(test)]
mod tests;

use std::{fmt::Display, future::poll_fn, task::Poll, time::Duration};

use futures::{
    FutureExt, Stream, StreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep_until, timeout_at},
};
use tokio_util::sync::CancellationToken;

use self::status::Reporter;
pub use self::status::{Background, Failure, LASTING};
use crate::retry::Backoff;

/// The default delays after failed rounds. They are also no longer than the task's interval.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(200);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(5);
/// An interval is shortened by up to this part, so that members that started together do not stay in step.
const JITTER: f64 = 0.1;

/// When the round after a successful one starts, unless a trigger starts it earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// After the task's interval, if it has one.
    Interval,
    /// After this time, without jitter.
    After(Duration),
    /// Only on a trigger, because there is nothing to do until then.
    Idle,
    /// Never: the task is finished.
    Done,
}

/// What a round may return: `()`, which means [`Next::Interval`], a [`Next`], or a `Result` of either.
pub trait Outcome {
    /// The next round, or the text of the error.
    ///
    /// # Errors
    /// The round failed.
    fn into_result(self) -> Result<Next, String>;
}

impl Outcome for () {
    fn into_result(self) -> Result<Next, String> {
        Ok(Next::Interval)
    }
}

impl Outcome for Next {
    fn into_result(self) -> Result<Next, String> {
        Ok(self)
    }
}

impl<T: Outcome, E: Display> Outcome for Result<T, E> {
    fn into_result(self) -> Result<Next, String> {
        self.map_err(|error| error.to_string())?.into_result()
    }
}

/// A background task, from [`Background::task`]. Its first round starts at once, and rounds never overlap.
///
/// A trigger that fires during a round causes one more round, so no change is missed. It also ends the delay after a failure.
#[must_use = "a task does nothing until it is run"]
pub struct Task<'a> {
    reporter: Reporter,
    stop: CancellationToken,
    triggers: Vec<BoxStream<'a, ()>>,
    interval: Option<Duration>,
    min_pause: Duration,
    backoff: Option<Backoff>,
    failures: u32,
    /// No round starts earlier, even on a trigger.
    not_before: Instant,
    /// When a round starts without a trigger.
    due: Option<Instant>,
}

impl<'a> Task<'a> {
    fn new(reporter: Reporter, stop: CancellationToken) -> Self {
        let now = Instant::now();
        Self {
            reporter,
            stop,
            triggers: Vec::new(),
            interval: None,
            min_pause: Duration::ZERO,
            backoff: None,
            failures: 0,
            not_before: now,
            due: Some(now),
        }
    }

    /// Sets the fallback interval: the longest time from the end of a round to the start of the next.
    pub fn every(self, interval: Duration) -> Self {
        Self { interval: Some(interval), ..self }
    }

    /// Delays the first round, whatever the triggers do.
    pub fn first_after(self, delay: Duration) -> Self {
        Self { not_before: Instant::now() + delay, ..self }
    }

    /// Sets the shortest time between two rounds, so that a burst of triggers shares a round.
    pub fn min_pause(self, min_pause: Duration) -> Self {
        Self { min_pause, ..self }
    }

    /// Replaces the delays after failed rounds, which otherwise grow from 200 ms to the interval or to 5 s.
    pub fn backoff(self, backoff: Backoff) -> Self {
        Self { backoff: Some(backoff), ..self }
    }

    /// Starts a round for each item. The task continues if the stream ends.
    pub fn on(mut self, trigger: impl Stream<Item = ()> + Send + 'a) -> Self {
        self.triggers.push(trigger.fuse().boxed());
        self
    }

    /// Starts a round whenever the value changes.
    pub fn on_change<T: Send + Sync + 'a>(self, values: watch::Receiver<T>) -> Self {
        self.on(stream::unfold(values, |mut values| async move {
            values.changed().await.ok()?;
            Some(((), values))
        }))
    }

    /// Starts a round after each [`Notify::notify_one`]. Nothing else may wait on `notify`.
    pub fn on_notify(self, notify: &'a Notify) -> Self {
        self.on(stream::repeat(()).then(move |()| notify.notified()))
    }

    /// Runs rounds until one returns [`Next::Done`] or the process stops. Dropping the future also ends the task.
    pub fn run<F>(mut self, mut round: impl FnMut() -> F + Send + 'a) -> BoxFuture<'a, ()>
    where
        F: Future<Output: Outcome> + Send + 'a,
    {
        let stop = self.stop.clone();
        let rounds = async move {
            loop {
                self.wait().await;
                if !self.finish(round().await.into_result()) {
                    return;
                }
            }
        };
        until_stop(stop, Box::pin(rounds))
    }

    /// Like [`Self::run`], and lends `state` to each round.
    pub fn run_with<S: Send + 'a, T: Outcome + 'a>(
        mut self,
        mut state: S,
        round: for<'r> fn(&'r mut S) -> BoxFuture<'r, T>,
    ) -> BoxFuture<'a, ()> {
        let stop = self.stop.clone();
        let rounds = async move {
            loop {
                self.wait().await;
                if !self.finish(round(&mut state).await.into_result()) {
                    return;
                }
            }
        };
        until_stop(stop, Box::pin(rounds))
    }

    /// Waits until the next round is due.
    async fn wait(&mut self) {
        if self.not_before > Instant::now() {
            sleep_until(self.not_before).await;
        } else {
            // Rounds that never wait must not starve other tasks.
            tokio::task::coop::consume_budget().await;
        }
        let triggered = poll_fn(|cx| {
            let mut triggers = self.triggers.iter_mut();
            let has_fired = triggers.any(|trigger| trigger.poll_next_unpin(cx) == Poll::Ready(Some(())));
            if has_fired { Poll::Ready(()) } else { Poll::Pending }
        });
        match self.due {
            Some(due) => timeout_at(due, triggered).await.unwrap_or(()),
            None => triggered.await,
        }
        // The round that starts now covers these too.
        for trigger in &mut self.triggers {
            let _covered = trigger.next().now_or_never();
        }
    }

    /// Records the result of a round and schedules the next. Returns whether there is one.
    fn finish(&mut self, result: Result<Next, String>) -> bool {
        let delay = match result {
            Ok(next) => {
                self.failures = 0;
                self.reporter.succeeded();
                match next {
                    Next::Interval => self.interval.map(with_jitter),
                    Next::After(delay) => Some(delay),
                    Next::Idle => None,
                    Next::Done => return false,
                }
            }
            Err(error) => {
                self.reporter.failed(error);
                let longest = self.interval.map_or(MAX_RETRY_DELAY, |interval| interval.min(MAX_RETRY_DELAY));
                let delay =
                    self.backoff.unwrap_or(Backoff::new(MIN_RETRY_DELAY, longest)).delay(self.failures);
                self.failures = self.failures.saturating_add(1);
                Some(delay)
            }
        };
        let now = Instant::now();
        self.not_before = now + self.min_pause;
        self.due = delay.and_then(|delay| now.checked_add(delay));
        true
    }
}

/// `rand` is the source that the simulation controls.
fn with_jitter(interval: Duration) -> Duration {
    interval - interval.mul_f64(JITTER * rand::random::<f64>())
}

fn until_stop(stop: CancellationToken, rounds: BoxFuture<'_, ()>) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        stop.run_until_cancelled(rounds).await;
    })
}
