//! Runs an operation on the broker that is responsible for it, and retries while that changes.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use tidemill_types::{ErrorCode, GroupName, PartitionId, Revision, SessionId};

use super::{
    QueueCalls,
    requests::{ToQueue, WireForm, respond},
    responsible::{QueueRequest, Responsible},
    wire::{self, Operation, Request},
};
use crate::{
    access::{RequestContext, require_broker},
    deadline::Deadline,
    error::RequestError,
    peers::Forwarded,
    queues::{bounds::millis, catalog::definition::unknown_queue, state_topic},
    routing::{
        Call, Doubt, FullDisks, LastPause, Remote, RetryPolicy, Serve, Target, leaves_doubt,
        with_retry_deadline,
    },
};

/// The longest that a forwarded operation runs: a long poll and its delivery.
const MAX_TIMEOUT: Duration = Duration::from_secs(330);
/// One attempt takes at most this long besides waiting for messages.
const ATTEMPT: Duration = Duration::from_secs(25);

impl QueueCalls {
    /// Runs an operation that another broker has forwarded.
    ///
    /// # Errors
    /// The request is malformed, this broker is not responsible for it, or the operation failed.
    pub fn serve_queue_request<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: &'a [u8],
    ) -> BoxFuture<'a, Result<Bytes, RequestError>> {
        Box::pin(async move {
            require_broker(ctx)?;
            let Request { revision, timeout_ms, operation } = wire::decode::<Request<Operation>>(request)?;
            let ctx =
                ctx.with_deadline(ctx.deadline.at_most(Duration::from_millis(timeout_ms).min(MAX_TIMEOUT)));
            let current = ctx
                .deadline
                .at_most(ATTEMPT)
                .bound(self.metadata.mirror().at_least(Revision(revision)))
                .await;
            current.map_err(|_| RequestError::not_ready("its metadata is out of date"))?;
            wire::encode(&respond(&*self.local()?, &ctx, operation).await?)
        })
    }

    /// Runs a request until it succeeds, fails for good, or the deadline passes. `request` creates each attempt.
    pub(in crate::queues) fn call_responsible<'a, R: QueueRequest>(
        &'a self,
        ctx: &'a RequestContext,
        request: impl Fn() -> R + Send + 'a,
    ) -> Forwarded<'a, R::Response> {
        self.call_responsible_until(ctx, ctx.deadline, request)
    }

    /// [`Self::call_responsible`], but no retry starts after `until`. An attempt may still run until the deadline.
    pub(in crate::queues) fn call_responsible_until<'a, R: QueueRequest>(
        &'a self,
        ctx: &'a RequestContext,
        until: Deadline,
        request: impl Fn() -> R + Send + 'a,
    ) -> Forwarded<'a, R::Response> {
        let policy = RetryPolicy {
            repeatable: R::REPEATABLE,
            full_disks: FullDisks::StopUnlessInDoubt,
            last_pause: LastPause::Wait,
            doubt: Doubt::UnknownUnlessRefused(in_doubt),
        };
        // A request that has begun for a temporary queue does not go on to a later queue with its name on another broker.
        let mut host = None;
        let attempt = move |_: bool| {
            let request = request();
            let target = self.temporary_host(&request.responsible(), &mut host);
            self.attempt(ctx, request, target)
        };
        Box::pin(policy.run(until, self.node.stopping(), attempt))
    }

    /// [`Self::call_responsible`] for a request to the coordinator of a queue.
    pub(in crate::queues) async fn call_queue<R: Clone + Sync>(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        request: R,
    ) -> Result<<ToQueue<R> as WireForm>::Response, RequestError>
    where
        ToQueue<R>: QueueRequest,
    {
        self.call_responsible(&with_retry_deadline(ctx), || ToQueue(name.clone(), request.clone())).await
    }

    async fn attempt<R: QueueRequest>(
        &self,
        ctx: &RequestContext,
        request: R,
        temporary_host: Result<Option<(SessionId, Target)>, RequestError>,
    ) -> Result<R::Response, RequestError> {
        let ctx = &ctx.with_deadline(ctx.deadline.at_most(request.wait() + ATTEMPT));
        if let Some((session, target)) = temporary_host? {
            let revision = self.metadata.mirror().table().last_change().0;
            let response = self.router.call(ctx, &target, AtRevision { revision, request }, self);
            return self.router.while_session(ctx, session, response).await;
        }
        let id = Box::pin(self.partition_of(ctx, request.responsible())).await?;
        let target =
            self.router.owner_of(id).ok_or_else(|| RequestError::no_owner(&format!("partition {id}")))?;
        let revision = self.metadata.mirror().table().last_change().0;
        self.router.call_owner(ctx, &(target, id), AtRevision { revision, request }, self).await
    }

    /// The session and the broker that are responsible, if the request is for a temporary queue or a live session. `first` keeps
    /// the session over all attempts.
    fn temporary_host(
        &self,
        responsible: &Responsible<'_>,
        first: &mut Option<SessionId>,
    ) -> Result<Option<(SessionId, Target)>, RequestError> {
        if let Responsible::Broker(session) = responsible {
            return Ok(self.router.broker_of(*session).map(|target| (*session, target)));
        }
        let Responsible::QueueCoordinator(name) = responsible else { return Ok(None) };
        let current = self.catalog.host_session(name);
        *first = first.or(current);
        let Some(session) = *first else { return Ok(None) };
        let target = self.router.broker_of(session).filter(|_| current == Some(session));
        Ok(Some((session, target.ok_or_else(|| unknown_queue(name))?)))
    }

    /// The partition whose owner is the responsible broker.
    async fn partition_of(
        &self,
        ctx: &RequestContext,
        responsible: Responsible<'_>,
    ) -> Result<PartitionId, RequestError> {
        match responsible {
            Responsible::QueueCoordinator(name) => {
                Ok(state_topic::partition_of(&state_topic::get(&self.metadata, ctx).await?, name))
            }
            Responsible::Owner(partition) => match self.metadata.live_topic_name(partition.topic) {
                Some(_) => Ok(partition),
                None => Err(RequestError::new(ErrorCode::UnknownTopic, "the topic was deleted")),
            },
            Responsible::Broker(session) => {
                Err(RequestError::new(ErrorCode::WrongState, format!("session {session} has ended")))
            }
            Responsible::GroupCoordinator(name) => {
                Ok(self.groups.offsets_partition(name, ctx.deadline).await?.1)
            }
        }
    }
}

fn in_doubt(last: RequestError) -> RequestError {
    if leaves_doubt(&last) {
        return last;
    }
    RequestError::outcome_unknown(format!(
        "an earlier attempt may have taken effect: {last} ({})",
        last.code()
    ))
}

/// A request as the router takes it, with the revision of the metadata that this broker knows.
struct AtRevision<R> {
    revision: u64,
    request: R,
}

impl<R: QueueRequest> Call for AtRevision<R> {
    type Response = R::Response;

    fn send(self, to: Remote<'_>) -> Forwarded<'_, R::Response> {
        let timeout_ms = millis(to.ctx.deadline.remaining().unwrap_or(ATTEMPT));
        let request = wire::encode(&Request {
            revision: self.revision,
            timeout_ms,
            operation: self.request.into_wire(),
        });
        Box::pin(async move {
            let request = request?;
            to.count_bytes(request.len());
            let response =
                to.peers.request(to.ctx, to.address, crate::peers::Service::Queues, request).await?;
            to.count_bytes(response.len());
            R::read_response(wire::decode(&response)?).ok_or_else(wire::unexpected)
        })
    }
}

impl<R: QueueRequest> Serve for AtRevision<R> {
    type Part = QueueCalls;

    fn serve<'a>(self, calls: &'a QueueCalls, ctx: &'a RequestContext) -> Forwarded<'a, R::Response> {
        Box::pin(async move { self.request.run_on(&*calls.local()?, ctx).await })
    }
}
