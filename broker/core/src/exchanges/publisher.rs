//! Accepts the messages of one client in order: authorizes and routes each, and hands its copies to the lanes.

use std::sync::{Arc, atomic::Ordering};

use bytes::Bytes;
use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, Work, authorize, require_caller},
    api::exchanges::{PublishEvent, PublishTarget, RoutedMessage},
    error::{RequestError, quoted},
    memory::{Charge, Holder},
    routing::BACKOFF,
};
use tidemill_broker_queues::sends::copies::Target;
use tidemill_broker_topics::produce::trace;
use tidemill_types::{ErrorCode, TopicId, exchange::Destination};
use tokio::{sync::mpsc, time::Instant};

use super::{
    BLOCKED_AFTER, Exchanges,
    fifo::Owed,
    lane::{Accepted, Lanes},
    message,
    progress::Progress,
    unknown_exchange,
};

/// The most memory for the unfinished messages of one publisher.
const MAX_UNFINISHED_BYTES: usize = 16 << 20;
/// The memory of a copy while it waits in its lane.
const COPY_BYTES: usize = 96;

/// Publishes the messages of one channel or stream. Each destination stores them in the order of the calls.
///
/// The messages that it has accepted are stored even after it is dropped.
pub struct Publisher {
    lanes: Arc<Lanes>,
    /// Holds the memory of messages that do not come from a connection.
    holder: Holder,
    /// The number of accepted messages.
    accepted: u64,
    is_told: bool,
    skips_refusals: bool,
    /// Set if the next message comes from the journal of a FIFO topic.
    pub(super) owed: Option<Arc<Owed>>,
    /// Set if it publishes one request that has an idempotency key.
    pub(super) request: Option<u128>,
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
        (
            Publisher {
                lanes: Arc::new(Lanes::new(self.clone(), progress)),
                holder: Holder::default(),
                accepted: 0,
                is_told: true,
                skips_refusals: false,
                owed: None,
                request: None,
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
        Ok(Some(message::with_envelope(message, |envelope| self.sends.route(&table, name, envelope))))
    }
}

impl Publisher {
    /// Sets whether the client learns the outcome of each later message, which is the default.
    ///
    /// If it does not, copies wait for as long as their destination is unavailable or has no memory. `QUEUE_FULL` is then the
    /// outcome only of those that are dropped for good, and they are counted and logged. The last value also applies to
    /// the messages that are unfinished when the publisher is dropped.
    pub fn set_told(&mut self, is_told: bool) {
        self.is_told = is_told;
    }

    /// Makes every destination that refuses a later message miss it, as if the exchange skipped refusals. That is counted and logged.
    pub fn skip_refusals(&mut self) {
        self.skips_refusals = true;
    }

    /// Notes that the publisher sends replies. A temporary queue that nobody reads then cannot block it for long.
    pub fn note_reply(&self) {
        self.lanes.serves_others.store(true, Ordering::Relaxed);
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
            // A single copy cannot be half delivered, so its lane validates it.
            let checked = if targets.len() > 1 {
                self.check_schemas(ctx, &message, &targets).await
            } else {
                Ok(Vec::new())
            };
            let exchanges = &self.lanes.exchanges;
            let (sender, hook) = (
                matches!(message.target, PublishTarget::Queues(_))
                    .then(|| RequestContext { trace: None, ..ctx.clone() }),
                message.hook.take(),
            );
            let is_deduplicated = message.deduplication.is_some();
            let (record, hidden_keys) = message::into_record(message, exchanges.node.now_ms());
            let hidden = hidden_keys.as_ref().and_then(|keys| keys.value.as_ref()).map_or(0, Bytes::len);
            let traced = ctx.trace.as_deref().map_or(0, trace::size);
            let bytes = record.memory() + hidden + traced;
            let memory = self.reserve(ctx, bytes + COPY_BYTES * destinations).await?;
            let checked = match checked {
                Ok(checked) => checked,
                Err(error) => {
                    self.accepted = self.lanes.progress.begin(1, memory);
                    self.lanes.progress.finish(vec![(self.accepted, Err(error))]);
                    return Ok(self.accepted);
                }
            };
            let sequence = self.lanes.progress.begin(targets.len(), memory);
            let (is_told, skips_refusals, trace) = (self.is_told, self.skips_refusals, ctx.trace.clone());
            let accepted = Accepted {
                sequence,
                record,
                bytes,
                hidden_keys,
                publisher: ctx.principal.clone(),
                sender,
                hook,
                is_told,
                skips_refusals,
                is_deduplicated,
                owed: self.owed.take(),
                request: self.request,
                checked,
                trace,
            };
            self.lanes.add_routed(&Arc::new(accepted), targets);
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
        Box::pin(async move {
            let targets = self.targets(ctx, message).await?;
            self.check_schemas(ctx, message, &targets).await.map(drop)
        })
    }

    /// Authorizes a message that another publisher will route, and charges the caller for routing it. Returns its copies.
    pub(super) async fn admit(
        &self,
        ctx: &RequestContext,
        message: &RoutedMessage,
    ) -> Result<Vec<Target>, RequestError> {
        let targets = self.targets(ctx, message).await?;
        ctx.principal.charge_work(Work::Items(targets.iter().map(Target::destinations).sum()));
        Ok(targets)
    }

    /// Validates a message before any copy is stored, for the destinations that cannot be skipped. Returns their topics.
    fn check_schemas<'a>(
        &'a self,
        ctx: &'a RequestContext,
        message: &'a RoutedMessage,
        targets: &'a [Target],
    ) -> BoxFuture<'a, Result<Vec<TopicId>, RequestError>> {
        Box::pin(async move {
            // A hook changes each copy, so only the lanes can validate those.
            if self.skips_refusals || message.hook.is_some() {
                return Ok(Vec::new());
            }
            let Lanes { exchanges, progress, .. } = &*self.lanes;
            let (topics, arrived, mut blocked) =
                (exchanges.sends.validating_topics(targets), Instant::now(), None);
            let mut retry = BACKOFF.start();
            for topic in &topics {
                while let Err(error) =
                    exchanges.sends.check_copy_schema(ctx, topic, &message.record, arrived).await
                {
                    let has_ended = ctx.deadline.passed() || exchanges.node.stopping().is_cancelled();
                    if self.is_told || has_ended || !error.code().retryable() {
                        return Err(error);
                    }
                    blocked.get_or_insert_with(|| progress.block(&error));
                    tokio::time::sleep(retry.next_delay()).await;
                }
            }
            Ok(topics.iter().map(|topic| topic.id).collect())
        })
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
        let mut routed = exchanges.route(name, message)?;
        if routed.is_none() {
            Box::pin(exchanges.metadata.refresh_metadata(ctx)).await?;
            routed = exchanges.route(name, message)?;
        }
        // A binding can be newer than this broker's copy of its owner's grants.
        if routed.iter().flatten().filter_map(Target::stop).any(|why| why.code().retryable()) {
            Box::pin(exchanges.catalog.access().refresh_users()).await?;
            routed = exchanges.route(name, message)?;
        }
        routed.ok_or_else(|| unknown_exchange(name))
    }

    /// A bind does not wait for a broker that has lost its session, so this broker may be missing one.
    async fn wait_for_session(&self, ctx: &RequestContext) -> Result<(), RequestError> {
        let cause = RequestError::not_ready("its session with the metadata quorum is not valid");
        let _blocked = self.lanes.progress.block(&cause);
        if self.lanes.exchanges.metadata.wait_until_routing(ctx.deadline).await { Ok(()) } else { Err(cause) }
    }

    /// Takes the memory for a message within the fair limit of its connection, or else once the publisher's earlier messages
    /// have finished. Publishers whose destinations are unavailable therefore leave room for the others.
    async fn reserve(&self, ctx: &RequestContext, bytes: usize) -> Result<Charge, RequestError> {
        let Lanes { exchanges, progress, .. } = &*self.lanes;
        let (pool, holder) = (&exchanges.unfinished, ctx.holder.as_ref().unwrap_or(&self.holder));
        let try_spare = || {
            let is_below_limit = progress.unfinished_bytes() + bytes <= MAX_UNFINISHED_BYTES;
            is_below_limit.then(|| pool.try_charge_spare(Some(holder), bytes)).flatten()
        };
        if let Some(charge) = try_spare() {
            return Ok(charge);
        }
        let mut waiting = Box::pin(async {
            while let Some(oldest) = progress.oldest_unfinished() {
                if let Some(charge) = try_spare() {
                    return charge;
                }
                progress.reported(oldest).await;
            }
            pool.charge(Some(holder), bytes).await
        });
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
        self.lanes.close(self.is_told);
    }
}
