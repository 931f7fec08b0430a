//! The handle through which a front consumes queues.

use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidemill_broker_base::{
    access::{Permission, RequestContext},
    api::{ChannelEvent, ConsumerId, ConsumerSpec, Disposition, QueueDelivery, StreamConsumerSpec},
    deadline::Deadline,
    error::RequestError,
    routing::with_retry_deadline,
};
use tidemill_meta_client::Session;
use tidemill_queue::{Action, MAX_CONSUMERS, Refusal, Role, Taken};
use tidemill_types::ErrorCode;
use tokio::{
    sync::Notify,
    time::{Instant, sleep_until},
};

use super::{
    Consumers,
    inbox::Inbox,
    link::{Attaching, Attachment},
    link_task::session_lost,
    state::{ChannelState, Consumer, UNLIMITED, Unsettled},
};
use crate::catalog::{definition::Definition, grants::authorize_reader};

/// Consumers and their deliveries. A delivery stays leased, also through a failover of its queue, until it is settled, the
/// channel closes, or this broker loses its session. Dropping the channel closes it.
///
/// One task at a time should take its events. Everything else may be called from any task.
pub struct QueueChannel(Arc<Shared>);

struct Shared {
    consumers: Arc<Consumers>,
    session: Session,
    inbox: Arc<Inbox>,
    state: Mutex<ChannelState>,
    /// Wakes [`supervise`] when the channel closes, or a consumer timeout is to end before the others.
    supervisor: Notify,
}

fn closed() -> RequestError {
    RequestError::new(ErrorCode::NotReady, "the channel is closed")
}

fn action(disposition: Disposition) -> Action {
    match disposition {
        Disposition::Acknowledge => Action::Acknowledge,
        Disposition::Requeue => Action::Release { delay_ms: None, error: None, not_started: false },
        Disposition::Reject => Action::Reject { error: None },
    }
}

fn limit(prefetch: u32) -> u32 {
    if prefetch == 0 { UNLIMITED } else { prefetch }
}

impl Consumers {
    /// Opens a channel. It starts a small task, and contacts nobody.
    ///
    /// # Errors
    /// `NOT_READY` while this broker has no session with the metadata quorum.
    pub fn open_channel(self: &Arc<Self>) -> Result<QueueChannel, RequestError> {
        let session = self.metadata.client().session().filter(|session| session.is_lost().is_none());
        let shared = Arc::new(Shared {
            consumers: self.clone(),
            session: session
                .ok_or_else(|| RequestError::not_ready("it has no session with the metadata quorum"))?,
            inbox: Arc::default(),
            state: Mutex::default(),
            supervisor: Notify::new(),
        });
        tokio::spawn(supervise(shared.clone()));
        Ok(QueueChannel(shared))
    }
}

/// Closes the channel when its session or a consumer timeout ends, even if the front takes no events.
async fn supervise(channel: Arc<Shared>) {
    let why = loop {
        let due = {
            let state = channel.state.lock();
            if state.closed.is_some() {
                return;
            }
            let first = state.timeouts.first().copied();
            let late = first.filter(|(due, _)| *due <= Instant::now());
            if let Some((tag, message)) = late.and_then(|(_, tag)| state.unsettled.get_key_value(&tag)) {
                let why = format!(
                    "delivery {tag} from queue {} was not settled within the consumer timeout",
                    message.link.name()
                );
                break RequestError::new(ErrorCode::ReceiptExpired, why);
            }
            first.map(|(due, _)| due)
        };
        tokio::select! {
            biased;
            _ = channel.session.lost() => break session_lost(),
            () = channel.consumers.node.stopping().cancelled() => break RequestError::stopping(),
            () = channel.supervisor.notified() => {}
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
        }
    };
    channel.close(why);
}

impl Shared {
    fn close(&self, why: RequestError) {
        self.state.lock().close(why);
        self.inbox.wake();
        self.supervisor.notify_one();
    }

    /// Call it after a delivery, which may have the first timeout to end.
    fn note_delivery(&self, state: &ChannelState, tag: u64) {
        if state.timeouts.first().is_some_and(|(_, first)| *first == tag) {
            self.supervisor.notify_one();
        }
    }

    async fn readable(&self, ctx: &RequestContext, name: &str) -> Result<Definition, RequestError> {
        ctx.require_queue(Permission::Read, name)?;
        self.state.lock().check_open()?;
        let queue = self.consumers.catalog.find_queue(ctx, name).await?;
        authorize_reader(ctx, &queue)?;
        Ok(queue)
    }

    /// The result of a get, unless its message is still on its way.
    fn take_got(
        &self,
        get: &Attachment,
        auto_ack: bool,
    ) -> Result<Option<Option<QueueDelivery>>, RequestError> {
        let mut state = self.state.lock();
        state.check_open()?;
        match get.link.change(|link| link.take(get.id)).0 {
            Taken::Nothing => Ok(None),
            Taken::Ended(Refusal::Empty) => Ok(Some(None)),
            Taken::Ended(why) => Err(get.link.error(why)),
            Taken::Message(lease, content) => {
                let message = Unsettled { link: get.link.clone(), consumer: get.id, lease, due: None };
                let delivery = state.deliver(message, content, auto_ack, None);
                self.note_delivery(&state, delivery.tag);
                Ok(Some(Some(delivery)))
            }
        }
    }
}

impl QueueChannel {
    /// Starts a consumer, and returns once its queue has stored it. No event names it before. If the future is dropped, the
    /// consumer is cancelled.
    ///
    /// # Errors
    /// - `UNKNOWN_QUEUE` or `PERMISSION_DENIED`.
    /// - `WRONG_STATE` if it conflicts with an exclusive consumer, or with `QUEUE_LOCKED` if the queue is exclusive to another
    ///   connection.
    /// - `OVERLOADED` if the queue or the channel has 10 000 consumers.
    /// - `DEADLINE_EXCEEDED` after 30 seconds at most, or the error with which the channel has closed.
    pub fn consume<'a>(
        &'a self,
        ctx: &'a RequestContext,
        spec: ConsumerSpec,
    ) -> BoxFuture<'a, Result<ConsumerId, RequestError>> {
        Box::pin(async move {
            let ConsumerSpec { queue, prefetch, auto_ack, priority, exclusive, timeout } = spec;
            let (channel, ctx) = (&*self.0, &with_retry_deadline(ctx));
            let queue = channel.readable(ctx, &queue).await?;
            let (count, cap) = {
                let state = channel.state.lock();
                (state.consumers.len(), state.cap())
            };
            if count >= MAX_CONSUMERS {
                return Err(RequestError::overloaded(format!(
                    "the channel has the maximum of {MAX_CONSUMERS} consumers"
                )));
            }
            let (prefetch, cap) = if auto_ack { (UNLIMITED, UNLIMITED) } else { (limit(prefetch), cap) };
            let (session, inbox, role) =
                (&channel.session, &channel.inbox, Role::Consumer { priority, exclusive });
            let (attachment, added) =
                channel.consumers.attach(ctx, &queue, Attaching { session, inbox, role, prefetch, cap });
            attachment.link.stored(added, ctx.deadline).await?;
            let id = attachment.id;
            let (refusal, _) = attachment.link.change(|link| link.refusal(id));
            if let Some(why) = refusal {
                return Err(attachment.link.error(why));
            }
            let mut state = channel.state.lock();
            state.check_open()?;
            if !auto_ack {
                attachment.link.change(|link| link.set_cap(id, state.cap()));
            }
            let listed = ctx.subscribes_to_queue(queue.name(), queue.options.id);
            state.consumers.insert(id, Consumer { attachment, prefetch, auto_ack, timeout, _listed: listed });
            inbox.signal(id);
            Ok(ConsumerId(id))
        })
    }

    /// Starts a consumer of a stream that this broker knows. It gets the committed records in order, also through a failover.
    /// Settling a delivery in any way only allows the next one.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, `PERMISSION_DENIED`, `OVERLOADED` without memory for it, a retryable error while the partition has no
    /// owner, or the error with which the channel has closed.
    pub fn consume_stream<'a>(
        &'a self,
        ctx: &'a RequestContext,
        spec: StreamConsumerSpec,
    ) -> BoxFuture<'a, Result<ConsumerId, RequestError>> {
        Box::pin(async move {
            let (channel, ctx) = (&*self.0, &with_retry_deadline(ctx));
            let consumer = channel.consumers.start_stream(ctx, spec, channel.inbox.clone()).await?;
            let (id, mut state) = (consumer.feed.id, channel.state.lock());
            state.check_open()?;
            state.stream_consumers.insert(id, consumer);
            channel.inbox.signal(id);
            Ok(ConsumerId(id))
        })
    }

    /// Cancels a consumer at once, and returns [`Self::flush`]. No later event names it, and its deliveries can still be
    /// settled. If it was the last consumer of an auto-delete queue, that is deleted before the future resolves.
    pub fn cancel(
        &self,
        consumer: ConsumerId,
        deadline: Deadline,
    ) -> BoxFuture<'static, Result<(), RequestError>> {
        self.0.state.lock().cancel(consumer.0);
        self.flush(deadline)
    }

    /// Takes one message if the queue has one now. It comes with the number of messages that are still available. No prefetch
    /// prevents it, and it sees every message whose send had finished before. `auto_ack` is as for a consumer.
    ///
    /// # Errors
    /// As [`Self::consume`], except that consumers are no obstacle.
    pub fn get<'a>(
        &'a self,
        ctx: &'a RequestContext,
        queue: &'a str,
        auto_ack: bool,
    ) -> BoxFuture<'a, Result<Option<(QueueDelivery, u64)>, RequestError>> {
        Box::pin(async move {
            let (channel, ctx) = (&*self.0, &with_retry_deadline(ctx));
            let queue = channel.readable(ctx, queue).await?;
            let _listed = ctx.polls_queue(queue.name(), queue.options.id);
            let inbox = &Arc::new(Inbox::default());
            let attaching =
                Attaching { session: &channel.session, inbox, role: Role::Get, prefetch: 1, cap: UNLIMITED };
            let (get, added) = channel.consumers.attach(ctx, &queue, attaching);
            get.link.stored(added, ctx.deadline).await?;
            let available = get.link.state.lock().available;
            loop {
                if let Some(got) = channel.take_got(&get, auto_ack)? {
                    return Ok(got.map(|delivery| (delivery, available)));
                }
                ctx.deadline.bound(inbox.signalled()).await?;
            }
        })
    }

    /// Waits for the next event. Dropping the future loses none. Call it only when the client can take a delivery: the rate of
    /// these calls limits what the queues send. Once the channel has closed, every call returns [`ChannelEvent::Closed`].
    pub async fn next_event(&self) -> ChannelEvent {
        loop {
            if let Some(event) = self.try_next_event() {
                return event;
            }
            self.0.inbox.signalled().await;
        }
    }

    /// The next event, if there is one now.
    #[must_use]
    pub fn try_next_event(&self) -> Option<ChannelEvent> {
        let mut state = self.0.state.lock();
        let event = state.next_event(&self.0.inbox)?;
        match &event {
            ChannelEvent::Delivery(_, delivery) => self.0.note_delivery(&state, delivery.tag),
            ChannelEvent::Cancelled(..) => {}
            ChannelEvent::Closed(_) => self.0.supervisor.notify_one(),
        }
        Some(event)
    }

    /// Settles deliveries without waiting. [`Self::flush`] waits until that is durable.
    ///
    /// # Errors
    /// `INVALID_RECEIPT` if a tag is not that of an unsettled delivery, or the error with which the channel has closed. Nothing
    /// was settled.
    pub fn settle(&self, tags: &[u64], disposition: Disposition) -> Result<(), RequestError> {
        let mut state = self.0.state.lock();
        tags.iter().try_for_each(|tag| state.check_tag(*tag))?;
        state.settle(tags, &action(disposition));
        Ok(())
    }

    /// The tags of the unsettled deliveries up to and including `last_tag`, in ascending order.
    #[must_use]
    pub fn unsettled_up_to(&self, last_tag: u64) -> Vec<u64> {
        self.0.state.lock().unsettled_up_to(last_tag)
    }

    /// Whether [`Self::settle`] would accept the tag.
    #[must_use]
    pub fn is_unsettled(&self, tag: u64) -> bool {
        self.0.state.lock().is_unsettled(tag)
    }

    /// Reports that the deliveries up to and including `last_tag` were written to the client. That acknowledges those with
    /// `auto_ack`.
    pub fn written(&self, last_tag: u64) {
        self.0.state.lock().written(last_tag);
    }

    /// Changes the prefetch of the running consumers, but not below the one that each started with. 0 is no limit.
    pub fn set_prefetch(&self, prefetch: u32) {
        for (id, consumer) in &self.0.state.lock().consumers {
            consumer
                .attachment
                .link
                .change(|link| link.set_prefetch(*id, limit(prefetch).max(consumer.prefetch)));
        }
    }

    /// Limits the unsettled deliveries of the whole channel, in addition to each consumer's prefetch. 0 is no limit.
    pub fn set_shared_prefetch(&self, prefetch: u32) {
        self.0.state.lock().set_limit((prefetch > 0).then_some(prefetch));
    }

    /// Resolves once the settlements and cancellations before this call are durable, or their queue is deleted.
    ///
    /// The future fails with `DEADLINE_EXCEEDED`, and the broker keeps trying. After `SESSION_EXPIRED` or `NOT_READY` it does
    /// not, and the messages may be delivered again.
    pub fn flush(&self, deadline: Deadline) -> BoxFuture<'static, Result<(), RequestError>> {
        let pending = self.0.state.lock().pending();
        Box::pin(async move {
            for (link, change) in pending {
                link.stored(change, deadline).await?;
            }
            Ok(())
        })
    }

    /// Cancels all consumers and requeues all unsettled deliveries at once, and returns [`Self::flush`]. It can be repeated.
    pub fn close(&self, deadline: Deadline) -> BoxFuture<'static, Result<(), RequestError>> {
        self.0.close(closed());
        self.flush(deadline)
    }
}

impl Drop for QueueChannel {
    fn drop(&mut self) {
        self.0.close(closed());
    }
}
