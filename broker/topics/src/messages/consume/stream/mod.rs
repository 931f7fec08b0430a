//! Consuming with independent partitions. The client reports its progress on the stream, and the broker commits it.
//!
//! `assignments`, `slot` and `schedule` are pure state machines, and `task` does their I/O.

mod assignments;
mod options;
mod outputs;
mod resumption;
mod schedule;
mod slot;
mod task;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{FutureExt, StreamExt, future::BoxFuture, stream::BoxStream};
use tidemill_broker_base::{
    access::RequestContext,
    api::{CommittedOutputs, ConsumeProgress, ConsumeStreamStart, DeadLetterRequest, Delivered, Record},
    deadline::Deadline,
    error::RequestError,
    routing::{RetryPolicy, with_retry_deadline},
};
use tidemill_types::{ErrorCode, GroupName, PartitionId};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

pub(in crate::messages) use self::outputs::TRANSFORM_TIMEOUT;
use self::{options::StreamOptions, resumption::Resumed, task::StreamTask};
use super::{
    START_WAIT, demand,
    member::{Member, MemberLink},
};
use crate::messages::{Messages, commit::commit_once, token::Token};

/// How long the last commit is retried after the client has closed its side. That outlasts a failover of the coordinator.
const CLOSE_COMMIT: Duration = Duration::from_secs(10);
/// The same for a stream that ends with an error. The coordinator may just have moved, if this broker stops.
const ERROR_COMMIT: Duration = Duration::from_millis(1_500);
/// How long a broker that stops waits for its streams. It covers the client's releases, the last commit and leaving the group.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a stream that has closed waits for its front to take the counts of its last outputs.
const LAST_RESPONSE: Duration = Duration::from_secs(1);

type Requests = BoxStream<'static, Result<ConsumeProgress, RequestError>>;
type Responses = BoxStream<'static, Result<Delivered, RequestError>>;
/// The front's request for the next response.
type Demand = oneshot::Sender<Delivered>;

/// What a stream's task begins with.
struct Terms {
    options: StreamOptions,
    resumed: Option<Resumed>,
    dead_letters: Arc<dyn DeadLetterWriter>,
}

/// The client's side of a stream's task.
struct Connection {
    requests: Requests,
    demands: mpsc::Receiver<Demand>,
}

/// Why a stream ends.
enum End {
    /// The client has closed its side, or everything is read.
    Closed,
    /// The client has cancelled the stream, or its connection has closed.
    Disconnected,
    Failed(RequestError),
}

/// Writes a group's dead letters. It is a trait because the queues, which own that format, are built on this module.
pub trait DeadLetterWriter: Send + Sync {
    /// Returns true once the dead letter is durable, and false if the record no longer exists. It MUST check the caller's grants.
    fn write<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: &'a DeadLetterRequest,
    ) -> BoxFuture<'a, Result<bool, RequestError>>;

    /// Like [`Self::write`], but returns the letter, which the caller writes as the broker's own record.
    fn build<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: &'a DeadLetterRequest,
    ) -> BoxFuture<'a, Result<Option<Record>, RequestError>>;

    /// Makes one attempt to write a batch that exceeds its topic's limit.
    fn write_large<'a>(
        &'a self,
        ctx: &'a RequestContext,
        partition: PartitionId,
        batch: Bytes,
    ) -> BoxFuture<'a, Result<(), RequestError>>;

    /// Counts a letter from [`Self::build`] for its group's metrics.
    fn count<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
        topic: &'a str,
    ) -> BoxFuture<'a, ()>;
}

impl Messages {
    /// Like [`Self::consume`], but each partition has its own position and its own share of the window, which `requests` advance.
    /// When they end, the stream commits, leaves its group and ends without an error. Its first response only says whether it is
    /// resumable. If so, a member with unfinished work outlives any other end for a while.
    ///
    /// # Errors
    /// As [`Self::consume`].
    pub fn consume_stream<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        start: ConsumeStreamStart,
        requests: Requests,
        dead_letters: Arc<dyn DeadLetterWriter>,
    ) -> BoxFuture<'a, Result<Responses, RequestError>> {
        Box::pin(async move {
            let (options, resumed) = StreamOptions::new(self, &with_retry_deadline(ctx), start).await?;
            let first = Delivered { resumable: options.is_resumable, is_first: true, ..Delivered::default() };
            let (asking, demands) = mpsc::channel(1);
            let (started, has_started) = oneshot::channel();
            let connection = Connection { requests, demands };
            let terms = Terms { options, resumed, dead_letters };
            let task = self.streams.spawn(run(self.clone(), ctx.clone(), terms, connection, started));
            // So that a caller who starts at the end and then publishes receives that record. A slow start is not an error.
            let _started = ctx.deadline.at_most(START_WAIT).bound(has_started).await;
            Ok(futures::stream::iter([Ok(first)]).chain(demand::responses(asking, task)).boxed())
        })
    }

    /// Lets the streams commit and leave their groups. Call it before the node stops, which fails every request to another broker.
    pub async fn end_streams(&self) {
        self.streams_stopping.cancel();
        self.streams.close();
        if tokio::time::timeout(STOP_TIMEOUT, self.streams.wait()).await.is_err() {
            tracing::info!(streams = self.streams.len(), "some consumers have not left their groups in time");
        }
    }
}

/// Serves one stream to its end.
async fn run(
    messages: Arc<Messages>,
    ctx: RequestContext,
    terms: Terms,
    mut connection: Connection,
    started: oneshot::Sender<()>,
) -> Result<(), RequestError> {
    let (deadline, ctx) = (ctx.deadline, ctx.with_deadline(Deadline::NONE));
    let (mut member, MemberLink { assignments, holding, reporting }) =
        Member::link(&messages, &ctx, terms.options.consume.join.as_ref());
    let mut task =
        Box::new(StreamTask::new(messages.clone(), ctx.clone(), terms, holding, reporting, started));
    let (end, hold) = {
        let mut membership = stay_member(member.as_mut()).boxed().fuse();
        let end = tokio::select! {
            biased;
            () = deadline.wait() => End::Failed(RequestError::deadline()),
            error = ctx.principal.ended() => End::Failed(error),
            error = &mut membership => End::Failed(error),
            end = task.run(&mut connection, assignments) => end.unwrap_or_else(End::Failed),
        };
        let (mut outputs, hold, is_busy) = (task.last_outputs(), task.hold(&end), task.is_busy());
        let last = if outputs.is_some() { None } else { task.last_commit() };
        let demand = task.take_demand();
        let end = match end {
            End::Closed => Ok(()),
            End::Disconnected => Err(demand::closed()),
            End::Failed(error) => Err(error),
        };
        // Its memory and its fetches are no longer needed.
        drop(task);
        let patience = if end.is_ok() { CLOSE_COMMIT } else { ERROR_COMMIT };
        // The member must stay in the group meanwhile. If it cannot, the commit reports that.
        let heartbeats = async {
            membership.await;
            std::future::pending::<Result<(), RequestError>>().await
        };
        let commit = match &mut outputs {
            Some(outputs) => outputs.commit(patience).boxed(),
            None => commit_last(&messages, &ctx, last, patience).boxed(),
        };
        let committed = tokio::select! {
            biased;
            committed = commit => committed,
            never = heartbeats => never,
        };
        report_written(connection, demand, outputs.map(|outputs| outputs.written).unwrap_or_default()).await;
        if let Err(error) = &committed {
            tracing::debug!(%error, "cannot commit the last progress of a stream");
        }
        // An idle member leaves at once.
        let hold = if is_busy || committed.is_err() { hold } else { None };
        (end.and(committed), hold)
    };
    if let Some(member) = member {
        member.leave(hold).await;
    }
    end
}

/// Sends a last response if a transform has committed outputs since the previous one.
async fn report_written(mut connection: Connection, demand: Option<Demand>, written: CommittedOutputs) {
    if written == CommittedOutputs::default() {
        return;
    }
    let demand = match demand {
        Some(demand) => Some(demand),
        None => tokio::time::timeout(LAST_RESPONSE, connection.demands.recv()).await.ok().flatten(),
    };
    if let Some(demand) = demand {
        // Only the client's counters need it.
        drop(demand.send(Delivered { written, ..Delivered::default() }));
    }
}

/// Runs the member, if there is one, until it cannot stay in its group.
async fn stay_member(member: Option<&mut Member>) -> RequestError {
    match member {
        Some(member) => member.run().await,
        None => std::future::pending().await,
    }
}

async fn commit_last(
    messages: &Messages,
    ctx: &RequestContext,
    token: Option<Token>,
    patience: Duration,
) -> Result<(), RequestError> {
    let Some(token) = token else { return Ok(()) };
    // The stream may have ended because the caller's access has, or because this broker stops.
    let (ctx, never) = (ctx.elevated().with_deadline(Deadline::within(patience)), CancellationToken::new());
    let attempt = |_: bool| commit_once(messages, &ctx, &token);
    let refusals = RetryPolicy::IDEMPOTENT.run(ctx.deadline, &never, attempt).await?;
    refusals.into_iter().flatten().find(|error| !is_deleted(error)).map_or(Ok(()), Err)
}

/// Whether a commit was refused because its topic is gone.
fn is_deleted(error: &RequestError) -> bool {
    matches!(error.code(), ErrorCode::UnknownTopic | ErrorCode::TopicTombstoned)
}
