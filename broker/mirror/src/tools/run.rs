//! What all steps of one job share: its connections, its reports and its retries.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tidemill_auth::login::RegistryLogin;
use tidemill_broker_core::{
    Memory, MirrorJob, RequestError,
    api::{JobTopic, SourceGroup},
};
use tidemill_kafka_client::listing::groups::read_groups;
use tidemill_proto::v1;
use tidemill_runtime::defaults::DELETE_HORIZON;
use tidemill_types::{ErrorCode, GroupName, Offset, TopicName};
use tokio::time::Instant;

use crate::{
    Timing,
    client::{Pool, SourceFailure},
};

/// How long one step may keep failing. It covers an election on either side.
pub(super) const RETRY_TIME: Duration = Duration::from_secs(60);
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(250);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// Findings that are reported for one reason.
const MAX_FINDINGS: usize = 100;

pub(super) type Result<T, E = RequestError> = std::result::Result<T, E>;

/// A failure that is retried.
pub(super) fn unavailable(why: impl Into<String>) -> RequestError {
    RequestError::new(ErrorCode::NotReady, why)
}

/// A failure that needs the user.
pub(super) fn refused(why: impl Into<String>) -> RequestError {
    RequestError::new(ErrorCode::WrongState, why)
}

pub(super) fn source_failed(error: impl Into<SourceFailure>) -> RequestError {
    RequestError::from(error.into())
}

/// The number of offsets from `from` to `to`, or 0.
pub(super) fn span(from: Offset, to: Offset) -> u64 {
    to.0.saturating_sub(from.0).max(0).unsigned_abs()
}

/// A number with its noun, such as `1 offset` or `2 offsets`.
pub(super) fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Kafka's form of a partition's index.
pub(super) fn wire_index(index: u32) -> i32 {
    i32::try_from(index).unwrap_or(i32::MAX)
}

fn progress(activity: String, done: u64, total: u64) -> v1::MirrorToolEvent {
    v1::MirrorToolEvent {
        progress: Some(v1::MirrorToolProgress { activity, done, total }),
        ..Default::default()
    }
}

pub(super) struct Run<'a> {
    pub(super) job: &'a MirrorJob,
    pub(super) pool: Pool,
    pub(super) registry: Option<RegistryLogin>,
    pub(super) memory: &'a Memory,
    pub(super) timing: Timing,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    activity: &'static str,
    done: u64,
    total: u64,
    reported: Option<Instant>,
    findings: BTreeMap<&'static str, usize>,
    has_errors: bool,
}

impl State {
    fn take_turn(&mut self) -> bool {
        let is_due = self.reported.is_none_or(|at| at.elapsed() >= PROGRESS_INTERVAL);
        if is_due {
            self.reported = Some(Instant::now());
        }
        is_due
    }
}

impl<'a> Run<'a> {
    pub(super) fn new(
        job: &'a MirrorJob,
        pool: Pool,
        registry: Option<RegistryLogin>,
        memory: &'a Memory,
        timing: Timing,
    ) -> Self {
        Self { job, pool, registry, memory, timing, state: Mutex::default() }
    }

    /// Makes the first contact. It is not retried, so that a wrong address is reported at once.
    pub(super) async fn connect(&self) -> Result<()> {
        if self.pool.brokers().is_empty() {
            self.pool.metadata(Some(Vec::new())).await.map_err(source_failed)?;
        }
        Ok(())
    }

    /// Starts a phase that passes `total` offsets.
    pub(super) async fn begin(&self, activity: &'static str, total: u64) {
        {
            let mut state = self.state.lock();
            (state.activity, state.done, state.total, state.reported) = (activity, 0, total, None);
        }
        self.advance(0).await;
    }

    pub(super) async fn advance(&self, offsets: u64) {
        let event = {
            let mut state = self.state.lock();
            state.done = state.done.saturating_add(offsets).min(state.total);
            state.take_turn().then(|| progress(state.activity.to_owned(), state.done, state.total))
        };
        if let Some(event) = event {
            self.job.report(event).await;
        }
    }

    /// Pauses before the next attempt, and reports why.
    pub(super) async fn wait(&self, why: &str) {
        let is_due = self.state.lock().take_turn();
        if is_due {
            self.job.report(progress(format!("waiting: {why}"), 0, 0)).await;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }

    pub(super) async fn retry<T, F: Future<Output = Result<T>>>(&self, attempt: impl Fn() -> F) -> Result<T> {
        let start = Instant::now();
        loop {
            let error = match Box::pin(attempt()).await {
                Err(error) if error.code().retryable() && start.elapsed() < RETRY_TIME => error,
                result => return result,
            };
            self.wait(&error.to_string()).await;
        }
    }

    /// Reports a difference or an obstacle.
    pub(super) async fn error(
        &self,
        reason: &'static str,
        topic: Option<&TopicName>,
        why: impl Into<String>,
    ) {
        self.find(true, reason, topic, why.into()).await;
    }

    pub(super) async fn warn(&self, reason: &'static str, topic: Option<&TopicName>, why: impl Into<String>) {
        self.find(false, reason, topic, why.into()).await;
    }

    async fn find(&self, is_error: bool, reason: &'static str, topic: Option<&TopicName>, why: String) {
        let count = {
            let mut state = self.state.lock();
            state.has_errors |= is_error;
            *state.findings.entry(reason).and_modify(|count| *count += 1).or_insert(1)
        };
        let (topic, message) = if count <= MAX_FINDINGS {
            (topic.map(ToString::to_string).unwrap_or_default(), why)
        } else if count == MAX_FINDINGS + 1 {
            (String::new(), format!("only the first {MAX_FINDINGS} are listed"))
        } else {
            return;
        };
        let finding = Some(v1::MirrorToolFinding { is_error, reason: reason.to_owned(), topic, message });
        self.job.report(v1::MirrorToolEvent { finding, ..Default::default() }).await;
    }

    /// Reports the result for a topic.
    pub(super) async fn report_topic(&self, topic: &JobTopic, counts: v1::MirrorToolTopic) {
        let topic = Some(v1::MirrorToolTopic { name: topic.record.name.to_string(), ..counts });
        self.job.report(v1::MirrorToolEvent { topic, ..Default::default() }).await;
    }

    pub(super) fn has_errors(&self) -> bool {
        self.state.lock().has_errors
    }

    /// The source's groups that the mirror selects, with their offsets in `topics`.
    pub(super) async fn source_groups(
        &self,
        topics: &[&JobTopic],
    ) -> Result<BTreeMap<GroupName, SourceGroup>> {
        let names: Vec<&TopicName> = topics.iter().map(|topic| &topic.record.name).collect();
        let groups = self.retry(|| async {
            read_groups(&self.pool, &self.job.record.spec.groups, &names).await.map_err(unavailable)
        });
        Ok(groups.await?.into_iter().map(|group| (group.name.clone(), group)).collect())
    }

    /// Whether this cluster may have removed a tombstone that was written after the topic's promotion.
    pub(super) fn may_have_dropped_tombstones(&self, topic: &JobTopic) -> bool {
        let cleanup = &topic.record.config.cleanup;
        let kept = cleanup.delete_horizon_ms.map_or(DELETE_HORIZON, Duration::from_millis);
        cleanup.policy.compacts()
            && topic
                .promoted()
                .is_some_and(|p| Duration::from_millis(self.job.now_ms().abs_diff(p.at_ms)) >= kept)
    }
}
