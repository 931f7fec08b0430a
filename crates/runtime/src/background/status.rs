//! The state of the running background tasks, for logs, metrics and health.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    fmt,
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use prometheus_client::{
    collector::Collector, encoding::DescriptorEncoder, metrics::MetricType, registry::Unit,
};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Task;
use crate::Clock;

/// A task is reported once all its rounds have failed for this long. Failovers and restarts cause shorter failures.
pub const LASTING: Duration = Duration::from_secs(10);

/// A task whose rounds have all failed since some time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The name of the task.
    pub task: &'static str,
    /// When the first of these rounds ended, in ms since the Unix epoch.
    pub since_ms: i64,
    /// The error of the last round. It can contain any text.
    pub error: String,
}

#[derive(Clone, Debug)]
struct Failing {
    failure: Failure,
    since: Instant,
    /// Whether a round has failed [`LASTING`] after the first. A long delay after a single failure does not count.
    has_lasted: bool,
}

#[derive(Clone, Debug)]
struct Status {
    task: &'static str,
    /// In ms since the Unix epoch, or 0.
    last_success_ms: i64,
    failing: Option<Failing>,
}

/// The background tasks of one member. Clones share them. Register it as a collector to export their metrics.
#[derive(Clone, Debug)]
pub struct Background {
    clock: Arc<dyn Clock>,
    stop: CancellationToken,
    tasks: Arc<Mutex<Vec<Weak<Mutex<Status>>>>>,
}

impl Background {
    /// Its tasks end when `stop` is cancelled, also in the middle of a round.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>, stop: CancellationToken) -> Self {
        Self { clock, stop, tasks: Arc::default() }
    }

    /// Declares a task. Users see `name` in logs, metrics and health. Of several tasks with one name, they see the worst.
    pub fn task<'a>(&self, name: &'static str) -> Task<'a> {
        let status = Arc::new(Mutex::new(Status { task: name, last_success_ms: 0, failing: None }));
        let mut tasks = self.tasks.lock();
        tasks.retain(|task| task.strong_count() > 0);
        tasks.push(Arc::downgrade(&status));
        Task::new(Reporter { clock: self.clock.clone(), status }, self.stop.clone())
    }

    /// The tasks that have been failing for [`LASTING`], in order of name.
    #[must_use]
    pub fn lasting_failures(&self) -> Vec<Failure> {
        let failing = self.statuses().into_values().filter_map(|status| status.failing);
        failing.filter(|failing| failing.has_lasted).map(|failing| failing.failure).collect()
    }

    fn statuses(&self) -> BTreeMap<&'static str, Status> {
        let mut all: Vec<Status> =
            self.tasks.lock().iter().filter_map(Weak::upgrade).map(|status| status.lock().clone()).collect();
        // The last of each name is kept.
        all.sort_by_key(|status| {
            (status.failing.as_ref().map(|f| Reverse(f.since)), -status.last_success_ms)
        });
        all.into_iter().map(|status| (status.task, status)).collect()
    }
}

impl Collector for Background {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let statuses = self.statuses();
        let mut gauge = |name: &str, help: &str, value: fn(&Status) -> i64| {
            let mut family =
                encoder.encode_descriptor(name, help, Some(&Unit::Seconds), MetricType::Gauge)?;
            for (task, status) in &statuses {
                family.encode_family(&[("task", *task)])?.encode_gauge(&value(status))?;
            }
            Ok(())
        };
        gauge(
            "background_task_last_success_timestamp",
            "Unix time of the task's last successful round, or 0.",
            |status| status.last_success_ms / 1_000,
        )?;
        gauge(
            "background_task_failing",
            "Time for which all rounds of the task have failed, or 0.",
            |status| {
                status.failing.as_ref().map_or(0, |failing| failing.since.elapsed().as_secs().cast_signed())
            },
        )
    }
}

/// Records the rounds of one task. The task is forgotten when this is dropped.
pub(super) struct Reporter {
    clock: Arc<dyn Clock>,
    status: Arc<Mutex<Status>>,
}

impl Reporter {
    pub(super) fn succeeded(&self) {
        let mut status = self.status.lock();
        status.last_success_ms = self.clock.realtime_ms();
        if status.failing.take().is_some_and(|failing| failing.has_lasted) {
            tracing::info!(task = status.task, "a background task works again");
        }
    }

    pub(super) fn failed(&self, error: String) {
        let mut status = self.status.lock();
        let task = status.task;
        let failing = status.failing.get_or_insert_with(|| Failing {
            failure: Failure { task, since_ms: self.clock.realtime_ms(), error: String::new() },
            since: Instant::now(),
            has_lasted: false,
        });
        if !failing.has_lasted && failing.since.elapsed() >= LASTING {
            failing.has_lasted = true;
            tracing::warn!(task, error, "a background task keeps failing; will retry");
        } else {
            tracing::debug!(task, error, "a round of a background task failed; will retry");
        }
        failing.failure.error = error;
    }
}
