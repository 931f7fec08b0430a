//! Accepts the messages of one client in order: authorizes and routes each, and hands its copies to the lanes.

use std::{pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use tidemill_types::{ErrorCode, exchange::Destination};
use tokio::sync::mpsc;

use super::{
    Exchanges,
    lane::{Accepted, Lanes},
    message,
    progress::Progress,
    unknown_exchange,
};
use crate::{
    access::{Permission, RequestContext, Resource, Work, authorize, require_caller},
    api::exchanges::{PublishEvent, PublishTarget, RoutedMessage},
    error::{RequestError, quoted},
    memory::{Charge, Pool},
    produce::trace,
    queues::sends::copies::Target,
};

/// One publisher gets at most this much of the memory for unfinished messages, and at most half.
const MAX_UNFINISHED_BYTES: u64 = 16 << 20;
/// The memory of a copy while it waits in its lane.
const COPY_BYTES: usize = 96;
/// A wait for memory that ends within this time is ordinary back-pressure, and is not reported.
const BLOCKED_AFTER: Duration = Duration::from_secs(1);
/// How often a waiting publisher looks at the broker's session.
const SESSION_POLL: Duration = Duration::from_millis(50);

/// Publishes the messages of one channel or stream. Each destination stores them in the order of the calls.
///
/// The messages that it has accepted are stored even after it is dropped.
pub struct Publisher {
    lanes: Arc<Lanes>,
    unfinished: Pool,
    /// The number of accepted messages.
    accepted: u64,
    drops_when_full: bool,
}

/// What a [`Publisher`] reports. Read or drop it, because events wait here without a limit.
pub struct PublishEvents(mpsc::UnboundedReceiver<PublishEvent>);

impl PublishEvents {
    /// The next event, or `None` once the publisher is dropped and all of its messages are reported. It is safe to cancel.
    pub async fn recv(&mut self) -> Option<PublishEvent> {
        self.0.recv().await
    }

    /// The next event, if there is one now.
    pub fn try_recv(&mut self) -> Option<PublishEvent> {
        self.0.try_recv().ok()
    }
}

impl Exchanges {
    /// Opens a publisher. An idle one has no task, and takes little memory.
    #[must_use]
    pub fn publisher(self: &Arc<Self>) -> (Publisher, PublishEvents) {
        let (progress, events) = Progress::new(self.node.metrics().exchanges.clone());
        let unfinished = Pool::fixed(MAX_UNFINISHED_BYTES.min(self.unfinished.spec().per_holder));
        (
            Publisher {
                lanes: Arc::new(Lanes::new(self.clone(), progress)),
                unfinished,
                accepted: 0,
                drops_when_full: false,
            },
            PublishEvents(events),
        )
    }

    /// Routes a message with the mirror. `None` if that does not have the exchange.
    fn route(&self, name: &str, message: &RoutedMessage) -> Result<Option<Vec<Target>>, RequestError> {
        let table = self.metadata.mirror().table();
        let Some(exchange) = table.routing().exchange(name) else { return Ok(None) };
        if exchange.record().config.internal {
            let why = format!("cannot publish to the internal exchange {}", quoted(name));
            return Err(RequestError::new(ErrorCode::PermissionDenied, why));
        }
        Ok(Some(message::with_envelope(message, |envelope| Target::routed(&table, name, envelope))))
    }
}

impl Publisher {
    /// Counts and logs each later copy that a full queue refuses. A front calls it if it reports the outcome `QUEUE_FULL` to its
    /// client as a success.
    pub fn drop_when_full(&mut self) {
        self.drops_when_full = true;
    }

    /// Accepts a message, and returns its number. The first is 1. Its outcome follows as a [`PublishEvent::Finished`].
    ///
    /// It returns at once unless memory is short, the broker's session is not valid, or the exchange seems to be missing. It then
    /// waits until the deadline of `ctx`, and reports [`PublishEvent::Blocked`] meanwhile. The publisher accounts for the memory of
    /// an accepted message, so the caller can release its own charge. A cancelled call accepts nothing.
    ///
    /// # Errors
    /// The message is not accepted, and gets no number: the subcode `UNKNOWN_EXCHANGE`, `PERMISSION_DENIED` (also for an internal
    /// exchange), an invalid field, or `OVERLOADED` or `NOT_READY` at the deadline.
    pub fn publish<'a>(
        &'a mut self,
        ctx: &'a RequestContext,
        mut message: RoutedMessage,
    ) -> BoxFuture<'a, Result<u64, RequestError>> {
        Box::pin(async move {
            let targets = self.targets(ctx, &message).await?;
            let destinations: usize = targets.iter().map(Target::destinations).sum();
            ctx.principal.charge_work(Work::Items(destinations));
            let exchanges = &self.lanes.exchanges;
            let (sender, hook) = (
                matches!(message.target, PublishTarget::Queues(_))
                    .then(|| RequestContext { trace: None, ..ctx.clone() }),
                message.hook.take(),
            );
            let (record, hidden_keys) = message::into_record(message, exchanges.node.clock().realtime_ms());
            let hidden = hidden_keys.as_ref().and_then(|keys| keys.value.as_ref()).map_or(0, Bytes::len);
            let traced = ctx.trace.as_deref().map_or(0, trace::size);
            if traced > 0 {
                ctx.principal.charge_work(Work::Inflated(traced));
            }
            let bytes = record.memory() + hidden + traced;
            let needed = bytes + COPY_BYTES * destinations;
            let own = self.reserve(ctx, &self.unfinished, needed).await?;
            let shared = self.reserve(ctx, &exchanges.unfinished, needed).await?;
            let sequence = self.lanes.progress.begin(targets.len(), [own, shared]);
            let (drops_when_full, trace) = (self.drops_when_full, ctx.trace.clone());
            let accepted =
                Accepted { sequence, record, bytes, hidden_keys, sender, hook, drops_when_full, trace };
            self.lanes.add(&Arc::new(accepted), targets);
            self.accepted = sequence;
            Ok(sequence)
        })
    }

    /// Checks a message that will be published later. It waits for the broker's session as [`Self::publish`] does.
    ///
    /// # Errors
    /// The error with which [`Self::publish`] would refuse it now.
    pub fn check<'a>(
        &'a self,
        ctx: &'a RequestContext,
        message: &'a RoutedMessage,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move { self.targets(ctx, message).await.map(drop) })
    }

    /// Resolves once the outcome of every message that was accepted before the call is among the events.
    pub fn flush(&self) -> BoxFuture<'static, ()> {
        let (lanes, accepted) = (self.lanes.clone(), self.accepted);
        Box::pin(async move { lanes.progress.reported(accepted).await })
    }

    async fn targets(
        &self,
        ctx: &RequestContext,
        message: &RoutedMessage,
    ) -> Result<Vec<Target>, RequestError> {
        message::validate(message)?;
        match &message.target {
            PublishTarget::Exchange(name) => self.route(ctx, name, message).await,
            PublishTarget::Queues(names) => self.name_queues(ctx, names),
        }
    }

    fn name_queues(&self, ctx: &RequestContext, names: &[String]) -> Result<Vec<Target>, RequestError> {
        require_caller(ctx)?;
        let targets = Target::named(names.iter().map(String::as_str));
        for target in &targets {
            if let Destination::Queue(name) = target.destination() {
                self.lanes.exchanges.sends.authorize_named(ctx, name)?;
            }
        }
        Ok(targets)
    }

    async fn route(
        &self,
        ctx: &RequestContext,
        name: &str,
        message: &RoutedMessage,
    ) -> Result<Vec<Target>, RequestError> {
        authorize(ctx, Permission::Write, Resource::Exchange(name))?;
        let exchanges = &self.lanes.exchanges;
        if !exchanges.metadata.may_route() {
            Box::pin(self.wait_for_session(ctx)).await?;
        }
        if let Some(targets) = exchanges.route(name, message)? {
            return Ok(targets);
        }
        Box::pin(exchanges.metadata.refresh_metadata(ctx)).await?;
        exchanges.route(name, message)?.ok_or_else(|| unknown_exchange(name))
    }

    /// A bind does not wait for a broker that has lost its session, so this broker may be missing one.
    async fn wait_for_session(&self, ctx: &RequestContext) -> Result<(), RequestError> {
        let exchanges = &self.lanes.exchanges;
        let cause = RequestError::not_ready("its session with the metadata quorum is not valid");
        let _blocked = self.lanes.progress.block(&cause);
        while !exchanges.metadata.may_route() {
            if ctx.deadline.passed() || exchanges.node.stopping().is_cancelled() {
                return Err(cause);
            }
            tokio::time::sleep(SESSION_POLL).await;
        }
        Ok(())
    }

    async fn reserve(
        &self,
        ctx: &RequestContext,
        budget: &Pool,
        bytes: usize,
    ) -> Result<Charge, RequestError> {
        if let Some(charge) = budget.try_charge(None, bytes) {
            return Ok(charge);
        }
        let mut waiting = pin!(budget.charge(None, bytes));
        if let Ok(charge) = ctx.deadline.at_most(BLOCKED_AFTER).bound(waiting.as_mut()).await {
            return Ok(charge);
        }
        let cause = RequestError::overloaded("too many published messages are waiting to be stored");
        let _blocked = self.lanes.progress.block(&cause);
        ctx.deadline.bound(waiting).await.map_err(|_| cause)
    }
}

impl Drop for Publisher {
    fn drop(&mut self) {
        self.lanes.close();
    }
}
