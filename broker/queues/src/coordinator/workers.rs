//! The named workers of the queues that this broker coordinates, with their failures. Names come from clients, so each table
//! has a limit, and every entry expires.

use std::{collections::BTreeMap, time::Duration};

use tidemill_broker_base::api::{HandlerFailures, NamedWorker};
use tidemill_types::GroupName;
use tokio::time::Instant;

use crate::bounds::STREAM_NOTE_INTERVAL;

/// The most workers in a description, and the most of one queue whose failures are kept.
const MAX_LISTED: usize = 100;
/// The open streams of one queue, and of all queues. Further ones are not listed.
const MAX_STREAMS: (usize, usize) = (1_000, 20_000);
/// The workers with failures in all queues, which take at most 6 MB.
const MAX_FAILING: usize = 4_000;
/// A stream that has missed two notes has ended without one, probably with its broker.
const STREAM_TIMEOUT: Duration = STREAM_NOTE_INTERVAL.saturating_mul(3);
/// How long a worker without a stream is listed after its last failure.
const FAILURE_RETENTION: Duration = Duration::from_mins(10);

/// A queue's name and ID.
type QueueKey = (GroupName, u64);

#[derive(Default)]
struct OfQueue {
    /// The last note of each open stream, by the worker's name and the stream's ID.
    streams: BTreeMap<(String, u64), Instant>,
    failing: BTreeMap<String, (HandlerFailures, Instant)>,
}

#[derive(Default)]
pub(super) struct Workers {
    queues: BTreeMap<QueueKey, OfQueue>,
    /// The sizes of the tables at the last sweep, plus what was added since.
    streams: usize,
    failing: usize,
}

impl Workers {
    pub(super) fn note_stream(&mut self, queue: QueueKey, stream: (String, u64), is_open: bool) {
        let streams = &mut self.queues.entry(queue).or_default().streams;
        let is_known = streams.remove(&stream).is_some();
        let (max_of_queue, max) = MAX_STREAMS;
        if is_open && (is_known || (streams.len() < max_of_queue && self.streams < max)) {
            self.streams += usize::from(!is_known);
            streams.insert(stream, Instant::now());
        }
    }

    pub(super) fn add_failures(&mut self, queue: QueueKey, worker: String, mut failures: HandlerFailures) {
        let failing = &mut self.queues.entry(queue).or_default().failing;
        if let Some((earlier, _)) = failing.get(&worker) {
            failures.count = failures.count.saturating_add(earlier.count);
        } else if failing.len() < MAX_LISTED && self.failing < MAX_FAILING {
            self.failing += 1;
        } else {
            let oldest = failing.iter().min_by_key(|(_, (_, at))| *at).map(|(name, _)| name.clone());
            let Some(oldest) = oldest else { return };
            failing.remove(&oldest);
        }
        failing.insert(worker, (failures, Instant::now()));
    }

    /// Those with the most recent failures, and then the others by name.
    pub(super) fn list(&self, queue: &QueueKey) -> Vec<NamedWorker> {
        let Some(OfQueue { streams, failing }) = self.queues.get(queue) else { return Vec::new() };
        let mut recent: Vec<_> = failing.iter().collect();
        recent.sort_by_key(|(_, (_, at))| std::cmp::Reverse(*at));
        let mut all = Vec::new();
        for (name, (failures, _)) in recent {
            all.push(NamedWorker { name: name.clone(), failures: Some(failures.clone()) });
        }
        for (name, _) in streams.keys().filter(|(name, _)| !failing.contains_key(name)) {
            if all.len() < MAX_LISTED && all.last().is_none_or(|last| last.name != *name) {
                all.push(NamedWorker { name: name.clone(), failures: None });
            }
        }
        all
    }

    /// Removes what has expired.
    pub(super) fn sweep(&mut self) {
        let now = Instant::now();
        self.queues.retain(|_, OfQueue { streams, failing }| {
            streams.retain(|_, noted| now - *noted < STREAM_TIMEOUT);
            failing.retain(|name, (_, at)| {
                now - *at < FAILURE_RETENTION
                    || streams.range((name.clone(), 0)..=(name.clone(), u64::MAX)).next().is_some()
            });
            !streams.is_empty() || !failing.is_empty()
        });
        self.streams = self.queues.values().map(|queue| queue.streams.len()).sum();
        self.failing = self.queues.values().map(|queue| queue.failing.len()).sum();
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    fn queue() -> QueueKey {
        (GroupName::new("jobs").unwrap(), 1)
    }

    async fn fail(workers: &mut Workers, name: &str) {
        advance(Duration::from_millis(1)).await;
        workers.add_failures(queue(), name.to_owned(), HandlerFailures::new(1, "e", 0));
    }

    /// Each worker as its name and its number of failures.
    fn listed(workers: &mut Workers) -> Vec<String> {
        workers.sweep();
        let text = |w: NamedWorker| format!("{}:{}", w.name, w.failures.map_or(0, |f| f.count));
        workers.list(&queue()).into_iter().map(text).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn workers_are_listed_while_they_have_a_stream_or_a_recent_failure() {
        let mut workers = Workers::default();
        for (name, stream) in [("b", 1), ("a", 2), ("a", 3), ("c", 4)] {
            workers.note_stream(queue(), (name.to_owned(), stream), true);
        }
        for name in ["c", "c", "d"] {
            fail(&mut workers, name).await;
        }
        assert_eq!(listed(&mut workers), ["d:1", "c:2", "a:0", "b:0"]);
        assert!(workers.list(&(queue().0, 2)).is_empty(), "a later queue with the same name");

        workers.note_stream(queue(), ("a".to_owned(), 2), false);
        workers.note_stream(queue(), ("b".to_owned(), 1), false);
        assert_eq!(listed(&mut workers), ["d:1", "c:2", "a:0"]);
        advance(FAILURE_RETENTION).await;
        workers.note_stream(queue(), ("c".to_owned(), 4), true);
        assert_eq!(listed(&mut workers), ["c:2"]);
        advance(STREAM_TIMEOUT).await;
        assert!(listed(&mut workers).is_empty() && workers.queues.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn many_names_replace_the_oldest_failures_and_stay_within_the_limits() {
        let mut workers = Workers::default();
        for n in 0..1_500 {
            workers.note_stream(queue(), (format!("w{n}"), n), true);
            fail(&mut workers, &format!("w{n}")).await;
        }
        let all = listed(&mut workers);
        assert_eq!((all.len(), all[0].as_str(), all[99].as_str()), (100, "w1499:1", "w1400:1"));
        assert_eq!((workers.streams, workers.failing), (1_000, 100));
    }
}
