//! What is remembered of an object between two reconciles.

use std::{collections::HashMap, time::Duration};

use kube::runtime::controller::Action;
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long a reconcile waits for the cache to show the last status write.
const MAX_CACHE_LAG: Duration = Duration::from_secs(10);
/// The write's own event normally ends that wait.
const CACHE_RETRY: Duration = Duration::from_secs(1);

/// The namespace and name of an object.
type Key<'a> = (&'a str, &'a str);

#[derive(Default)]
pub(super) struct History(Mutex<HashMap<(String, String), Entry>>);

#[derive(Default)]
struct Entry {
    written: Option<Written>,
    /// Whether something has requested a reconcile since the last one began.
    is_woken: bool,
    /// Since when its Cluster has not responded.
    unavailable_since: Option<Instant>,
}

/// A status write whose event has not been handled yet.
struct Written {
    version: String,
    at: Instant,
    next: Action,
}

fn owned((namespace, name): Key<'_>) -> (String, String) {
    (namespace.to_owned(), name.to_owned())
}

fn is_older(version: &str, than: &str) -> bool {
    matches!((version.parse::<u64>(), than.parse::<u64>()), (Ok(version), Ok(than)) if version < than)
}

impl History {
    /// Begins a reconcile of the object with this resourceVersion, or returns what to do instead. There is nothing to do for the
    /// echo of a status write, and a reconcile from before that write would repeat it.
    pub(super) fn begin(&self, key: Key<'_>, version: &str) -> Option<Action> {
        let mut entries = self.0.lock();
        let entry = entries.entry(owned(key)).or_default();
        let is_ahead =
            |written: &Written| is_older(version, &written.version) && written.at.elapsed() < MAX_CACHE_LAG;
        if entry.written.as_ref().is_some_and(is_ahead) {
            return Some(Action::requeue(CACHE_RETRY));
        }
        let is_woken = std::mem::take(&mut entry.is_woken);
        entry
            .written
            .take()
            .filter(|written| !is_woken && written.version == version)
            .map(|written| written.next)
    }

    /// Records a status write, and what follows its echo.
    pub(super) fn wrote(&self, key: Key<'_>, version: String, next: Action) {
        if let Some(entry) = self.0.lock().get_mut(&owned(key)) {
            entry.written = Some(Written { version, at: Instant::now(), next });
        }
    }

    /// Makes the next reconcile run, even if it coincides with an echo.
    pub(super) fn wake(&self, key: Key<'_>) {
        if let Some(entry) = self.0.lock().get_mut(&owned(key)) {
            entry.is_woken = true;
        }
    }

    /// Records whether the object's Cluster is unavailable, and returns for how long it has been.
    pub(super) fn outage(&self, key: Key<'_>, is_unavailable: bool) -> Option<Duration> {
        let mut entries = self.0.lock();
        let since = &mut entries.get_mut(&owned(key))?.unavailable_since;
        *since = is_unavailable.then(|| since.unwrap_or_else(Instant::now));
        since.map(|since| since.elapsed())
    }

    pub(super) fn forget(&self, key: Key<'_>) {
        self.0.lock().remove(&owned(key));
    }

    pub(super) fn retain(&self, exists: &dyn Fn(Key<'_>) -> bool) {
        self.0.lock().retain(|(namespace, name), _| exists((namespace.as_str(), name.as_str())));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: Key<'static> = ("shop", "orders");

    fn after_a_write() -> History {
        let history = History::default();
        assert_eq!(history.begin(KEY, "7"), None);
        history.wrote(KEY, "10".to_owned(), Action::await_change());
        history
    }

    #[test]
    fn only_the_echo_of_a_write_is_skipped() {
        let history = after_a_write();
        assert_eq!(history.begin(KEY, "10"), Some(Action::await_change()));
        assert_eq!(history.begin(KEY, "10"), None);
        assert_eq!(after_a_write().begin(KEY, "11"), None);
    }

    #[test]
    fn a_request_during_a_reconcile_is_not_lost_in_its_echo() {
        let history = History::default();
        history.begin(KEY, "7");
        history.wake(KEY);
        history.wrote(KEY, "10".to_owned(), Action::await_change());
        assert_eq!(history.begin(KEY, "7"), Some(Action::requeue(CACHE_RETRY)));
        assert_eq!(history.begin(KEY, "10"), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_cache_that_lacks_the_last_write_is_waited_for_but_not_for_ever() {
        let history = after_a_write();
        assert_eq!(history.begin(KEY, "9"), Some(Action::requeue(CACHE_RETRY)));
        tokio::time::advance(MAX_CACHE_LAG).await;
        assert_eq!(history.begin(KEY, "9"), None);
    }

    #[tokio::test(start_paused = true)]
    async fn an_outage_lasts_from_its_first_failure_to_the_next_response() {
        let history = after_a_write();
        assert_eq!(history.outage(KEY, true), Some(Duration::ZERO));
        tokio::time::advance(CACHE_RETRY).await;
        assert_eq!(history.outage(KEY, true), Some(CACHE_RETRY));
        assert_eq!(history.outage(KEY, false), None);
        assert_eq!(history.outage(KEY, true), Some(Duration::ZERO));
    }
}
