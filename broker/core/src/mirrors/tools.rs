//! Admits comparisons and reverts, and hands them to the front that knows the source's protocol.

use std::sync::{Arc, OnceLock};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{JobTopic, MirrorTask, schemas::WhichSchema},
    audit::Change,
    error::{RequestError, quoted},
    metadata::listed_topics,
};
use tidemill_proto::v1;
use tidemill_types::{
    ErrorCode,
    mirror::{MirrorRecord, check_mirror_name, check_patterns},
    user::NamePattern,
};
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;

use super::{Mirrors, admin::unknown_mirror, job::MirrorJob, table::OwnTopic};

/// Jobs of one broker at a time. Each can hold a decompressed batch of either side.
const MAX_JOBS: usize = 2;
/// Events that wait for the client.
const MAX_EVENTS: usize = 64;

type Events = ReceiverStream<Result<v1::MirrorToolEvent, RequestError>>;

/// Runs the jobs that need a mirror's source.
pub trait SourceTools: Send + Sync {
    /// Returns the outcome. The future can be dropped at any time.
    fn run<'a>(
        &'a self,
        job: &'a MirrorJob,
        task: MirrorTask,
    ) -> BoxFuture<'a, Result<&'static str, RequestError>>;

    /// Copies a schema from the registry of the mirror's source, and returns whether that has it.
    fn fetch_schema<'a>(
        &'a self,
        mirrors: &'a Mirrors,
        mirror: &'a MirrorRecord,
        which: WhichSchema,
    ) -> BoxFuture<'a, Result<bool, String>>;
}

pub(super) struct Tools {
    pub(super) front: OnceLock<Arc<dyn SourceTools>>,
    slots: Arc<Semaphore>,
}

impl Default for Tools {
    fn default() -> Self {
        Self { front: OnceLock::new(), slots: Arc::new(Semaphore::new(MAX_JOBS)) }
    }
}

impl Mirrors {
    /// Registers the front that runs jobs. The first one stays.
    pub fn register_tools(&self, tools: Arc<dyn SourceTools>) {
        self.tools.front.get_or_init(|| tools);
    }

    /// Starts a job for the mirror's topics that match `patterns`, or for all. Dropping the stream stops it.
    ///
    /// # Errors
    /// `UNKNOWN_MIRROR`, `OVERLOADED`, or `INVALID_ARGUMENT` if a pattern matches no topic.
    pub fn start_job<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        name: &'a str,
        patterns: Vec<NamePattern>,
        task: MirrorTask,
    ) -> BoxFuture<'a, Result<Events, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Manage, Resource::Cluster)?;
            check_mirror_name(name)?;
            check_patterns("topics", &patterns, 0)?;
            let table = self.read_table(ctx).await?;
            self.metadata.refresh_metadata(ctx).await?;
            let record = table.mirrors.get(name).cloned().ok_or_else(|| unknown_mirror(name))?;
            let topics = self.job_topics(ctx, self.topics_of(&table, name), &patterns)?;
            let front = self.tools.front.get().cloned();
            let front = front.ok_or_else(|| RequestError::not_ready("it does not read sources yet"))?;
            let slot = self.tools.slots.clone().try_acquire_owned().map_err(|_| {
                let why = format!("the broker already runs {MAX_JOBS} comparisons or reverts");
                RequestError::new(ErrorCode::Overloaded, why)
            })?;
            if let MirrorTask::Revert(options) = &task
                && !options.dry_run
            {
                let is_drill = self.metadata.client().is_drill().await;
                if is_drill.map_err(|e| RequestError::quorum("start the revert", &e))? {
                    let why = format!("cannot revert: {}", tidemill_types::restore::DRILL_NOTICE);
                    return Err(RequestError::new(ErrorCode::WrongState, why));
                }
                let change = Change::new("start revert", "mirror", name)
                    .with_some("source", options.source.as_ref())
                    .with_each("topic", topics.iter().map(|topic| &topic.record.name));
                ctx.audit(change).await.finish(Ok(())).await?;
            }
            let (events, receiver) = mpsc::channel(MAX_EVENTS);
            let (job, ctx) =
                (MirrorJob { mirrors: self.clone(), record, patterns, topics, events }, ctx.clone());
            tokio::spawn(async move {
                let result = tokio::select! {
                    biased;
                    () = job.events.closed() => return,
                    () = job.mirrors.node.stopping().cancelled() => Err(RequestError::not_ready("it is stopping")),
                    error = ctx.principal().cut_off() => Err(error),
                    result = front.run(&job, task) => result,
                };
                drop(slot);
                let event =
                    |outcome: &str| v1::MirrorToolEvent { outcome: outcome.to_owned(), ..Default::default() };
                job.send(result.map(event)).await;
            });
            Ok(ReceiverStream::new(receiver))
        })
    }

    fn job_topics(
        &self,
        ctx: &RequestContext,
        mut own: Vec<OwnTopic>,
        patterns: &[NamePattern],
    ) -> Result<Vec<JobTopic>, RequestError> {
        let matches = |pattern: &NamePattern, topic: &OwnTopic| pattern.matches(topic.record.name.as_str());
        if let Some(unused) = patterns.iter().find(|p| !own.iter().any(|topic| matches(p, topic))) {
            return Err(RequestError::invalid(
                "topics",
                quoted(&unused.to_string()),
                "a topic of the mirror",
            ));
        }
        own.retain(|topic| patterns.is_empty() || patterns.iter().any(|pattern| matches(pattern, topic)));
        own.sort_by(|a, b| a.record.name.cmp(&b.record.name));
        for topic in &own {
            authorize(ctx, Permission::Read, Resource::Topic(topic.record.name.as_str()))?;
        }
        let metadata = self.metadata.mirror().table();
        let describe = |OwnTopic { record, copy }| {
            let claim = metadata.topic_control(record.id).and_then(|control| control.claim.as_ref());
            JobTopic { owner: claim.map(|claim| claim.owner.clone()), queues: Vec::new(), record, copy }
        };
        let mut topics: Vec<JobTopic> = own.into_iter().map(describe).collect();
        for queue in metadata.groups() {
            for name in listed_topics(queue) {
                if let Ok(at) = topics.binary_search_by(|topic| topic.record.name.as_str().cmp(name)) {
                    topics[at].queues.push(queue.name.clone());
                }
            }
        }
        Ok(topics)
    }
}
