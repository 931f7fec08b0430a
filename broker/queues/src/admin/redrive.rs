//! Starts, runs, lists and cancels redrive tasks.
//!
//! A task runs on the broker that started it. It acts as the user that started it: it waits while that user lacks a grant
//! that it has lost, and fails when the user is deleted.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{RequestContext, Resource, authorize_or_manage},
    api::{
        MAX_REDRIVE_TASKS, QueueInfo, RedriveDestination, RedriveError, RedriveSource, RedriveStatus,
        RedriveTask,
        redrive_task::{CANCEL, LOST},
    },
    deadline::Deadline,
    error::RequestError,
    stop::StopTokens,
};
use tidemill_types::{
    ErrorCode,
    user::{Permission, ResourceKind},
};
use tokio::time::Instant;

use super::QueueAdmin;

/// Messages that a task without a rate moves between two checks for a cancellation.
const STEP: u32 = 1_000;
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout of each request that a task makes.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(28);
const USER_DELETED: &str =
    "The user that started the task was deleted. Start another task to move the remaining messages.";
/// How often a task that waits for a grant tries again.
const GRANT_INTERVAL: Duration = Duration::from_secs(5);
const NO_QUEUE: &str = "The specified queue does not exist.";

impl QueueAdmin {
    /// The messages in any state that a redrive has left in the queue `name`. It returns `None` instead of an error, which would
    /// hide the result of the redrive.
    pub fn count_remaining<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Option<u64>> {
        Box::pin(async move {
            let timeout = ctx.deadline.remaining().map_or(REQUEST_TIMEOUT, |left| left / 2);
            match self.describe_queue(&ctx.with_deadline(Deadline::within(timeout)), name).await {
                Ok((_, s)) => Some(s.messages()),
                Err(error) => {
                    tracing::debug!(queue = name, %error, "cannot count the messages that a redrive has left");
                    None
                }
            }
        })
    }

    /// Checks that `queue` is a dead-letter queue that the caller may redrive.
    ///
    /// # Errors
    /// [`RedriveError::NotDeadLetterQueue`] or `PERMISSION_DENIED`.
    pub fn redrive_source<'a>(
        &'a self,
        ctx: &'a RequestContext,
        queue: &'a QueueInfo,
    ) -> BoxFuture<'a, Result<RedriveSource<'a>, RedriveError>> {
        Box::pin(async move {
            ctx.require(Permission::Manage, ResourceKind::Group, &queue.name)?;
            let all = self.catalog.list_queues(ctx).await?;
            if !all.iter().any(|other| other.sends_dead_letters_to(queue)) {
                return Err(RedriveError::NotDeadLetterQueue);
            }
            Ok(RedriveSource(queue))
        })
    }

    /// Starts a task that moves the waiting messages of `source`, at most `rate` per second. Without a `destination`, each
    /// returns to the queue that gave it up.
    ///
    /// # Errors
    /// [`RedriveError::InvalidDestination`], [`RedriveError::AlreadyRunning`], `UNKNOWN_QUEUE` or `PERMISSION_DENIED`.
    pub fn start_redrive_task<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        source: RedriveSource<'a>,
        destination: Option<RedriveDestination>,
        rate: Option<u32>,
        tokens: StopTokens,
    ) -> BoxFuture<'a, Result<RedriveTask, RedriveError>> {
        Box::pin(async move {
            if let Some(destination) = &destination {
                check_destination(ctx, source.0, &destination.queue)?;
            }
            let (source, stats) = self.describe_queue(ctx, &source.0.name).await?;
            let now_ms = self.node.now_ms();
            // A description leaves out the tasks of other users.
            let stored = self.catalog.find_queue(ctx, &source.name).await?.record;
            let earlier = RedriveTask::all(&stored.config.settings, now_ms);
            if earlier.iter().any(|task| task.status.is_active()) {
                return Err(RedriveError::AlreadyRunning);
            }
            let (destination, label) = destination.map(|to| (to.queue.name, to.label)).unzip();
            let total = stats.available + stats.unread + stats.delayed;
            let task = RedriveTask::new(earlier.first(), label, rate, total, now_ms).started_by(ctx);
            let forgotten = earlier.iter().skip(MAX_REDRIVE_TASKS as usize - 1).map(|old| (old.key(), None));
            let changes: Vec<_> = forgotten.chain([task.change()]).collect();
            self.configure_unattended(ctx, &source.name, &changes).await?;
            // The task outlives the request's connection.
            let mut ctx = ctx.clone();
            ctx.holder = None;
            let owner = self.catalog.access().owner_for(&ctx);
            let job = Job { admin: self.clone(), ctx, owner, source, destination, tokens };
            tokio::spawn(job.run(task.clone()));
            Ok(task)
        })
    }

    /// The tasks of the queue `source` that the caller may see, newest first.
    #[must_use]
    pub fn redrive_tasks(&self, ctx: &RequestContext, source: &QueueInfo) -> Vec<RedriveTask> {
        let mut tasks = RedriveTask::all(&source.settings, self.node.now_ms());
        tasks.retain(|task| task.is_visible_to(ctx));
        tasks
    }

    /// Asks the task `id` of the queue `source` to stop, and returns it. Returns `None` if the caller sees no such active task.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE` or `PERMISSION_DENIED`.
    pub fn cancel_redrive_task<'a>(
        &'a self,
        ctx: &'a RequestContext,
        source: &'a QueueInfo,
        id: &'a str,
    ) -> BoxFuture<'a, Result<Option<RedriveTask>, RequestError>> {
        Box::pin(async move {
            ctx.require(Permission::Manage, ResourceKind::Group, &source.name)?;
            let tasks = self.redrive_tasks(ctx, source);
            let Some(task) = tasks.into_iter().find(|task| task.id == id && task.status.is_active()) else {
                return Ok(None);
            };
            self.configure_unattended(ctx, &source.name, &[(CANCEL.to_owned(), Some(task.id.clone()))])
                .await?;
            Ok(Some(task))
        })
    }
}

fn check_destination(
    ctx: &RequestContext,
    source: &QueueInfo,
    destination: &QueueInfo,
) -> Result<(), RedriveError> {
    if destination.fifo != source.fifo || destination.name == source.name {
        return Err(RedriveError::InvalidDestination);
    }
    // The task would be denied too, but only after the request that starts it has succeeded.
    if let Some(topic) = destination.topics.first() {
        authorize_or_manage(ctx, Permission::Write, Resource::Topic(&topic.name))?;
    }
    Ok(())
}

/// What a running task works with.
struct Job {
    admin: Arc<QueueAdmin>,
    ctx: RequestContext,
    owner: Option<String>,
    source: QueueInfo,
    destination: Option<String>,
    tokens: StopTokens,
}

/// Why a task failed, as it is shown to the user.
struct Failure(String);

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Self {
        Self(if is_missing_queue(&error) {
            NO_QUEUE.to_owned()
        } else {
            format!("{error} ({})", error.code())
        })
    }
}

fn left_behind(messages: u64) -> Failure {
    Failure(format!(
        "Messages that were not moved: {messages}. They are in flight, have no queue to return to, or their destination \
         is full or cannot take them. Start another task, with a destination if they have no queue."
    ))
}

fn is_missing_queue(error: &RequestError) -> bool {
    matches!(
        error.code(),
        ErrorCode::UnknownQueue
            | ErrorCode::UnknownTopic
            | ErrorCode::UnknownGroup
            | ErrorCode::TopicTombstoned
    )
}

impl Job {
    /// Runs the task to its end, and records that.
    async fn run(self, mut task: RedriveTask) {
        let work = async {
            match self.work(&mut task).await {
                Ok(None) => return Ok(()),
                Ok(Some(status)) => task.status = status,
                Err(Failure(why)) => (task.status, task.failure) = (RedriveStatus::Failed, Some(why)),
            }
            self.report(&mut task).await
        };
        if let Some(Err(Failure(error))) = self.tokens.stopped.run_until_cancelled(work).await {
            tracing::warn!(%error, queue = self.source.name, "cannot record the end of a redrive task");
        }
    }

    /// Moves up to `max` messages as the task's user. Returns `None` after a denial, once it is worth trying again.
    async fn step(&self, task: &mut RedriveTask, max: u64) -> Result<Option<u64>, Failure> {
        let (access, name) = (self.admin.catalog.access(), &self.source.name);
        let Some(principal) = access.renew(&self.ctx, self.owner.as_deref()) else {
            tracing::info!(queue = name, "a move task stopped with its user's access");
            return Err(Failure(USER_DELETED.to_owned()));
        };
        let ctx = RequestContext { principal, ..self.fresh() };
        let denial = match self.admin.redrive_queue(&ctx, name, self.destination.as_deref(), Some(max)).await
        {
            Ok(moved) => {
                task.failure = None;
                return Ok(Some(moved));
            }
            Err(e) if matches!(e.code(), ErrorCode::PermissionDenied | ErrorCode::AuthenticationExpired) => e,
            Err(e) => return Err(e.into()),
        };
        // The queue's coordinator may have seen a revocation first.
        access.refresh_users().await?;
        // A user that has lost no access since the start never had the grant.
        if !self.ctx.principal.is_revoked() {
            return Err(denial.into());
        }
        if denial.code() == ErrorCode::PermissionDenied {
            if task.failure.is_none() {
                tracing::warn!(error = %denial, queue = name, "a move task waits for a grant that its user has lost");
            }
            task.failure = Some(format!("The task waits until its user has the grant again: {denial}"));
            self.report(task).await?;
            self.tokens.drain.run_until_cancelled(tokio::time::sleep(GRANT_INTERVAL)).await;
        }
        Ok(None)
    }

    /// Returns the final status, or `None` if the queue was deleted.
    async fn work(&self, task: &mut RedriveTask) -> Result<Option<RedriveStatus>, Failure> {
        let name = &self.source.name;
        let (mut reported, mut stalled) = (Instant::now(), false);
        loop {
            let began = Instant::now();
            let Some(current) = self.current_source().await? else { return Ok(None) };
            if current.settings.get(CANCEL) == Some(&task.id) {
                return Ok(Some(RedriveStatus::Cancelled));
            }
            if self.tokens.drain.is_cancelled() {
                return Err(Failure(LOST.to_owned()));
            }
            let moved = match task.total.saturating_sub(task.moved).min(task.rate.unwrap_or(STEP).into()) {
                0 => 0,
                max => match Box::pin(self.step(task, max)).await? {
                    Some(moved) => moved,
                    None => continue,
                },
            };
            task.moved += moved;
            if task.moved >= task.total {
                return Ok(Some(RedriveStatus::Completed));
            }
            if moved == 0 {
                let (_, stats) = self.admin.describe_queue(&self.fresh(), name).await?;
                match stats.messages() {
                    // Others have removed the rest.
                    0 => return Ok(Some(RedriveStatus::Completed)),
                    left if stalled => return Err(left_behind(left.min(task.total - task.moved))),
                    // They may have arrived after the step, so the task tries once more.
                    _ => {}
                }
            }
            stalled = moved == 0;
            if reported.elapsed() >= REPORT_INTERVAL {
                self.report(task).await?;
                reported = Instant::now();
            }
            if task.rate.is_some() {
                let next_second = tokio::time::sleep_until(began + Duration::from_secs(1));
                self.tokens.drain.run_until_cancelled(next_second).await;
            }
        }
    }

    /// The source queue, unless it was deleted. One that was created again is another queue.
    async fn current_source(&self) -> Result<Option<QueueInfo>, Failure> {
        let identity = |queue: &QueueInfo| (queue.options.id, queue.created_ms);
        match self.admin.catalog.queue_info(&self.fresh(), &self.source.name).await {
            Ok(current) if identity(&current) == identity(&self.source) => Ok(Some(current)),
            Err(error) if !is_missing_queue(&error) => Err(error.into()),
            _ => Ok(None),
        }
    }

    async fn report(&self, task: &mut RedriveTask) -> Result<(), Failure> {
        if self.current_source().await?.is_none() {
            return Ok(());
        }
        task.updated_ms = self.admin.node.now_ms();
        self.admin.configure_unattended(&self.fresh(), &self.source.name, &[task.change()]).await?;
        Ok(())
    }

    /// A context for the task's own bookkeeping, which continues whatever happens to its user.
    fn fresh(&self) -> RequestContext {
        self.ctx.elevated().with_deadline(Deadline::within(REQUEST_TIMEOUT))
    }
}
