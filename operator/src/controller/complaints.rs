//! What a controller's watches complain of: in the log, so that a person sees it, and without a flood.
//!
//! A watch that fails is begun again, every few seconds for as long as the API server is away, and a controller has ten of them.

use std::{
    collections::HashSet,
    error::Error,
    time::{Duration, Instant},
};

use kube::runtime::{controller, watcher};

use super::PassError;

/// A complaint that goes on is told again after this time.
const AGAIN: Duration = Duration::from_secs(60);
/// Different ones within that time: watches of several kinds, each with words of its own.
const MOST: usize = 5;

/// The complaints of one controller.
#[derive(Debug)]
pub(super) struct Complaints {
    of: &'static str,
    since: Instant,
    told: HashSet<String>,
}

impl Complaints {
    /// Of the controller of these objects.
    pub(super) fn new(of: &'static str) -> Self {
        Self { of, since: Instant::now(), told: HashSet::new() }
    }

    /// Takes in how a pass ended, or why there was none. A pass that failed was logged where it failed.
    pub(super) fn hear<T>(&mut self, result: Result<T, controller::Error<PassError, watcher::Error>>) {
        let Err(error) = result else { return };
        let controller::Error::QueueError(watch) = &error else {
            return tracing::debug!(objects = self.of, error = %error, "reconcile skipped");
        };
        self.watch_failed(watch);
    }

    /// Logs the failure of a watch, unless it was logged recently.
    pub(super) fn watch_failed(&mut self, watch: &watcher::Error) {
        let why = chain(watch);
        if !outdated(watch) && self.news(&why, Instant::now()) {
            tracing::warn!(objects = self.of, error = why, "watch failed; restarting it");
        } else {
            tracing::debug!(objects = self.of, error = why, "restarting a watch");
        }
    }

    /// Whether this is worth a line now.
    fn news(&mut self, why: &str, now: Instant) -> bool {
        if now.saturating_duration_since(self.since) >= AGAIN {
            self.since = now;
            self.told.clear();
        }
        self.told.len() < MOST && self.told.insert(why.to_owned())
    }
}

/// The API server forgets old versions: a watch that was quiet for long lists anew, and nothing is wrong.
fn outdated(error: &watcher::Error) -> bool {
    matches!(error, watcher::Error::WatchError(status) if status.code == 410)
}

/// The error with its causes: the outermost only says that a request failed.
fn chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text = format!("{text}: {cause_text}");
        }
        next = cause.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_complaint_is_told_once_a_minute_and_different_ones_at_once() {
        let mut complaints = Complaints::new("clusters");
        let start = complaints.since;
        assert!(complaints.news("a", start));
        assert!(!complaints.news("a", start + AGAIN / 2));
        assert!(complaints.news("b", start + AGAIN / 2), "another one is news");
        assert!(complaints.news("a", start + AGAIN), "it goes on");
        let told = (0..100).filter(|n| complaints.news(&format!("port {n}"), start + AGAIN)).count();
        assert_eq!(told, MOST - 1, "words that always differ are no flood");
    }

    #[test]
    fn a_version_that_is_too_old_is_no_complaint() {
        let status = |code| kube::core::Status { code, ..kube::core::Status::default() };
        assert!(outdated(&watcher::Error::WatchError(Box::new(status(410)))));
        assert!(!outdated(&watcher::Error::WatchError(Box::new(status(500)))));
    }
}
