//! Runs an operation on the broker that is responsible for it, and retries while that changes.

use std::time::Duration;

use bytes::Bytes;
use tidemill_broker_base::{
    access::{RequestContext, require_broker},
    deadline::Deadline,
    error::RequestError,
    peers::{Forwarded, Service},
    routing::{
        Doubt, FullDisks, LastPause, Owner, QueueHeader, Request, RetryPolicy, Scoped, Serve, Target,
        leaves_doubt, with_retry_deadline,
    },
};
use tidemill_types::{ErrorCode, GroupName, PartitionId, Revision, SessionId};
use tokio::time::Instant;

use super::{
    QueueCalls,
    requests::{Local, TO_QUEUE, dispatch_other, dispatch_to_queue},
    responsible::{Queue, Responsible},
};
use crate::{catalog::definition::unknown_queue, state_topic};

/// The longest that a forwarded operation runs: a long poll and its delivery.
const MAX_TIMEOUT: Duration = Duration::from_secs(330);
/// One attempt takes at most this long besides waiting for messages.
const ATTEMPT: Duration = Duration::from_secs(25);

impl QueueCalls {
    /// Admits a request that another broker has forwarded, and waits for the metadata that its sender has. Returns its context,
    /// and the bytes after its header.
    pub async fn open_request<'a>(
        &self,
        ctx: &RequestContext,
        request: &'a [u8],
    ) -> Result<(RequestContext, &'a [u8]), RequestError> {
        require_broker(ctx)?;
        let (header, request) = Service::Queues.take(Service::Queues.after_version(request)?)?;
        let QueueHeader { revision, timeout_ms } = header;
        let ctx = ctx.with_deadline(ctx.deadline.at_most(Duration::from_millis(timeout_ms).min(MAX_TIMEOUT)));
        let current =
            ctx.deadline.at_most(ATTEMPT).bound(self.metadata.mirror().at_least(Revision(revision))).await;
        current.map_err(|_| RequestError::not_ready("its metadata is out of date"))?;
        Ok((ctx, request))
    }

    /// Runs an [opened](Self::open_request) request.
    pub async fn serve_request(&self, ctx: &RequestContext, request: &[u8]) -> Result<Bytes, RequestError> {
        let local = self.local()?;
        let response = match request {
            [TO_QUEUE, rest @ ..] => dispatch_to_queue(&*local, ctx, rest)?,
            other => dispatch_other(&*local, ctx, other)?,
        };
        response.await
    }

    /// Runs a request until it succeeds, fails for good, or the deadline passes. `request` creates each attempt.
    pub(crate) fn call_responsible<'a, R: Request<Part = Local, Target: Into<Responsible>>>(
        &'a self,
        ctx: &'a RequestContext,
        request: impl Fn() -> Scoped<R> + Send + 'a,
    ) -> Forwarded<'a, R::Response> {
        self.long_poll(ctx, ctx.deadline, None, request)
    }

    /// [`Self::call_responsible`] for a request that waits at its target until `waits_until`. No retry starts after
    /// `retries_until`, but an attempt may still run until the deadline.
    pub(crate) fn long_poll<'a, R: Request<Part = Local, Target: Into<Responsible>>>(
        &'a self,
        ctx: &'a RequestContext,
        retries_until: Deadline,
        waits_until: Option<Instant>,
        request: impl Fn() -> Scoped<R> + Send + 'a,
    ) -> Forwarded<'a, R::Response> {
        let next = Box::new(move || -> Box<dyn Pending<R::Response>> { Box::new(request()) });
        self.retry(ctx, retries_until, waits_until, R::DECLARATION.repeatable, next)
    }

    /// Sends a request to the owner of a partition once, so that an error describes that attempt.
    pub(crate) fn call_owner_once<'a, R: Request<Part = Local, Scope = (), Target = Owner>>(
        &'a self,
        ctx: &'a RequestContext,
        request: R,
    ) -> Forwarded<'a, R::Response> {
        let request: Box<dyn Pending<R::Response>> = Box::new(Scoped((), request));
        let responsible = request.responsible();
        Box::pin(self.attempt(ctx, None, request, responsible, Ok(None)))
    }

    /// [`Self::call_responsible`] for a request to the coordinator of a queue.
    pub(crate) async fn call_queue<R>(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        request: R,
    ) -> Result<R::Response, RequestError>
    where
        R: Request<Part = Local, Scope = GroupName, Target = Queue>,
    {
        self.call_responsible(&with_retry_deadline(ctx), || Scoped(name.clone(), request.clone())).await
    }

    fn retry<'a, T: Send + 'static>(
        &'a self,
        ctx: &'a RequestContext,
        retries_until: Deadline,
        waits_until: Option<Instant>,
        repeatable: bool,
        next: Box<dyn Fn() -> Box<dyn Pending<T>> + Send + 'a>,
    ) -> Forwarded<'a, T> {
        let policy = RetryPolicy {
            repeatable,
            full_disks: FullDisks::StopUnlessInDoubt,
            last_pause: LastPause::Wait,
            doubt: Doubt::UnknownUnlessRefused(in_doubt),
        };
        // A request that has begun for a temporary queue does not go on to a later queue with its name on another broker.
        let mut first_host = None;
        let attempt = move |_: bool| {
            let request = next();
            let responsible = request.responsible();
            let host = self.temporary_host(&responsible, &mut first_host);
            self.attempt(ctx, waits_until, request, responsible, host)
        };
        Box::pin(policy.run(retries_until, self.node.stopping(), attempt))
    }

    async fn attempt<T: Send + 'static>(
        &self,
        ctx: &RequestContext,
        waits_until: Option<Instant>,
        request: Box<dyn Pending<T>>,
        responsible: Responsible,
        temporary_host: Result<Option<(SessionId, Target)>, RequestError>,
    ) -> Result<T, RequestError> {
        let wait =
            waits_until.map_or(Duration::ZERO, |until| until.saturating_duration_since(Instant::now()));
        let ctx = &ctx.with_deadline(ctx.deadline.at_most(wait + ATTEMPT));
        if let Some((session, target)) = temporary_host? {
            return self.router.while_session(ctx, session, request.start(self, ctx, &target)).await;
        }
        let id = Box::pin(self.partition_of(ctx, &responsible)).await?;
        let target =
            self.router.owner_of(id).ok_or_else(|| RequestError::no_owner(&format!("partition {id}")))?;
        let route = (target, id);
        Box::pin(self.router.while_owner(ctx, &route, request.start(self, ctx, &route.0))).await
    }

    /// The session and the broker that are responsible, if the request is for a temporary queue or a live session. `first` keeps
    /// the session over all attempts.
    fn temporary_host(
        &self,
        responsible: &Responsible,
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
        responsible: &Responsible,
    ) -> Result<PartitionId, RequestError> {
        match responsible {
            Responsible::QueueCoordinator(name) => {
                Ok(state_topic::partition_of(&state_topic::get(&self.metadata, ctx).await?, name))
            }
            Responsible::Owner(partition) => match self.metadata.live_topic_name(partition.topic) {
                Some(_) => Ok(*partition),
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

/// A request of any type with the response `T`, so that the retry loop is not compiled for each request.
trait Pending<T>: Send {
    fn responsible(&self) -> Responsible;

    fn start<'a>(
        self: Box<Self>,
        calls: &'a QueueCalls,
        ctx: &'a RequestContext,
        target: &'a Target,
    ) -> Forwarded<'a, T>;
}

impl<R: Request<Part = Local, Target: Into<Responsible>>> Pending<R::Response> for Scoped<R> {
    fn responsible(&self) -> Responsible {
        self.target().into()
    }

    fn start<'a>(
        self: Box<Self>,
        calls: &'a QueueCalls,
        ctx: &'a RequestContext,
        target: &'a Target,
    ) -> Forwarded<'a, R::Response> {
        match target {
            Target::Local => Box::pin(async move { (*self).serve(&*calls.local()?, ctx).await }),
            Target::Remote(address) => calls.router.send(ctx, address, *self),
        }
    }
}
