//! The task of a link: it sends one update at a time, and keeps one poll waiting at the queue's coordinator.

use std::{
    collections::VecDeque,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::Record,
    deadline::Deadline,
    error::RequestError,
    memory::Charge,
    metrics::usage::UsageMeter,
    routing::Scoped,
};
use tidemill_meta_client::Session;
use tidemill_queue::{Granted, Poll, Refusal, Update, Updated};
use tidemill_types::{ErrorCode, TopicId};
use tokio::time::{Instant, sleep, timeout};

use super::{
    Consumers,
    link::{Content, QueueLink, Recipient},
};
use crate::{
    bounds::LINK_WAIT,
    calls::{
        requests::{PollLink, UpdateLink},
        wire::Leased,
    },
    catalog::usage::DeliveryMeters,
};

/// An idle link ends after this long. It stays meanwhile, because a client that gets single messages comes back soon.
const LINGER: Duration = Duration::from_secs(5);
/// The pause after a request has failed despite its own retries.
const RETRY_DELAY: Duration = Duration::from_millis(500);

pub(super) fn session_lost() -> RequestError {
    let why = "this broker has lost its session with the metadata quorum, so its consumers have ended";
    RequestError::new(ErrorCode::SessionExpired, why)
}

/// Why a task ends.
enum End {
    Idle,
    QueueDeleted,
    Failed(RequestError),
}

pub(super) fn run(
    consumers: Arc<Consumers>,
    link: Arc<QueueLink>,
    session: Session,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let task = Task { consumers: &consumers, link: &link, ctx: RequestContext::system(Deadline::NONE) };
        let end = tokio::select! {
            biased;
            end = Box::pin(task.send_updates()) => end,
            end = Box::pin(task.poll()) => end,
            _ = session.lost() => End::Failed(session_lost()),
            () = consumers.node.stopping().cancelled() => End::Failed(RequestError::stopping()),
        };
        let progress = match end {
            End::Idle => return,
            End::QueueDeleted => {
                task.see_deletion().await;
                Ok(u64::MAX)
            }
            End::Failed(error) => Err(error),
        };
        consumers.links.lock().remove(&link.key);
        // Under the lock, so that nobody sees one without the other.
        let mut state = link.state.lock();
        state.link.end();
        link.progress.send_modify(|current| *current = progress);
        for (id, recipient) in &state.recipients {
            recipient.inbox.signal(*id);
        }
    })
}

struct Task<'a> {
    consumers: &'a Arc<Consumers>,
    link: &'a QueueLink,
    ctx: RequestContext,
}

impl Task<'_> {
    async fn send_updates(&self) -> End {
        loop {
            let number = self.consumers.last_update.fetch_add(1, Ordering::Relaxed) + 1;
            let update = self.link.state.lock().link.next_update(number);
            if let Some(update) = update {
                let Some(updated) = self.send(Arc::new(update)).await else { return End::QueueDeleted };
                if updated.abandoned {
                    self.see_deletion().await;
                }
                self.complete(&updated);
            } else if self.leave_table() {
                return End::Idle;
            } else if !self.is_idle() {
                self.link.changed.notified().await;
            } else if timeout(LINGER, self.link.changed.notified()).await.is_err() {
                self.link.change(|link| {
                    if link.is_idle() {
                        link.finish();
                    }
                });
            }
        }
    }

    fn is_idle(&self) -> bool {
        self.link.state.lock().link.is_idle()
    }

    /// Repeats an update until it gets a response. `None` if the queue was deleted.
    async fn send(&self, update: Arc<Update>) -> Option<Updated> {
        let (name, id, _) = &self.link.key;
        loop {
            match self
                .consumers
                .calls
                .call_queue(&self.ctx, name, UpdateLink { id: *id, update: update.clone() })
                .await
            {
                Ok(updated) => return Some(updated),
                Err(error) => self.pause_after(&error).await?,
            }
        }
    }

    /// `None` if the error means that the queue was deleted.
    async fn pause_after(&self, error: &RequestError) -> Option<()> {
        let queue = self.link.name();
        match error.code() {
            ErrorCode::UnknownQueue => return None,
            code if code.retryable() => {
                tracing::debug!(%queue, %error, "consumers cannot reach their queue; retrying");
            }
            _ => tracing::warn!(%queue, %error, "consumers cannot reach their queue; retrying"),
        }
        sleep(RETRY_DELAY).await;
        Some(())
    }

    fn complete(&self, updated: &Updated) {
        let mut state = self.link.state.lock();
        state.link.complete(updated);
        state.available = updated.available;
        for (id, _) in &updated.refused {
            if let Some(recipient) = state.recipients.get(id) {
                recipient.inbox.signal(*id);
            }
        }
        let completed = state.link.completed();
        self.link.progress.send_modify(|progress| *progress = Ok(completed));
    }

    /// Returns whether the link is finished, and no channel can find it any more.
    fn leave_table(&self) -> bool {
        let is_finished = || self.link.state.lock().link.is_finished();
        if !is_finished() {
            return false;
        }
        let mut links = self.consumers.links.lock();
        is_finished() && links.remove(&self.link.key).is_some()
    }

    /// Makes sure that the next request of a client on this broker does not find a queue that it has seen deleted.
    async fn see_deletion(&self) {
        let (name, id, _) = &self.link.key;
        let is_known = self.consumers.catalog.definition(name).is_ok_and(|queue| queue.options.id == *id);
        if is_known && let Err(error) = Box::pin(self.consumers.metadata.refresh_metadata(&self.ctx)).await {
            tracing::debug!(queue = %name, %error, "cannot learn of the deletion of a queue yet");
        }
    }

    async fn poll(&self) -> End {
        let ((name, id, _), mut awaited) = (&self.link.key, 1);
        loop {
            if let Err(error) = self.link.stored(awaited, Deadline::NONE).await {
                return End::Failed(error);
            }
            let poll = Arc::new(self.link.state.lock().link.poll());
            let request = || Scoped(name.clone(), PollLink { id: *id, poll: poll.clone() });
            let retries_until = Deadline::within(2 * LINK_WAIT);
            let waits_until = Instant::now() + LINK_WAIT;
            match self.consumers.calls.long_poll(&self.ctx, retries_until, Some(waits_until), request).await {
                Ok(leased) if leased.needs_update => {
                    awaited = self.link.change(tidemill_queue::Link::resend).1;
                }
                Ok(leased) => self.accept(&poll, leased).await,
                Err(error) => {
                    if self.pause_after(&error).await.is_none() {
                        return End::QueueDeleted;
                    }
                }
            }
        }
    }

    /// The meter of each message. They are looked up before the link is locked.
    fn meters(&self, recipient: Option<&Recipient>, run: &[(Granted, Option<Record>)]) -> Vec<UsageMeter> {
        let Some(recipient) = recipient else { return Vec::new() };
        let mut meters = DeliveryMeters::new(&self.consumers.catalog, &recipient.ctx, self.link.name());
        run.iter().map(|(granted, _)| meters.of(granted.lease.partition).clone()).collect()
    }

    /// Hands messages to their consumers, as far as the broker has memory for them. The next poll gets the rest again.
    async fn accept(&self, poll: &Poll, leased: Leased) {
        let timeout = leased.timeout_ms.map(Duration::from_millis);
        let mut rest = VecDeque::from(leased.messages);
        while let Some(consumer) = rest.front().map(|(granted, _)| granted.consumer) {
            let count = rest.iter().take_while(|(granted, _)| granted.consumer == consumer).count();
            let run: Vec<(Granted, Option<Record>)> = rest.drain(..count).collect();
            let recipient = self.link.state.lock().recipients.get(&consumer).cloned();
            let (pool, holder) = (
                &self.consumers.node.pools().responses,
                recipient.as_ref().and_then(|r| r.ctx.holder.as_ref()),
            );
            let mut memory = Charge::default();
            if let Some(recipient) = &recipient {
                if !run.iter().all(|(granted, _)| self.may_read(recipient, granted.lease.partition.topic)) {
                    self.link.change(|link| link.refuse(consumer, Refusal::Denied));
                }
                match self.reserve(consumer, recipient, &run).await {
                    Ok(reserved) => memory = reserved,
                    Err(error) => {
                        return tracing::debug!(queue = %self.link.name(), %error, "deliveries wait for memory");
                    }
                }
            }
            // Half, because other consumers take memory before the next messages arrive.
            let spare = pool.fair_room(holder) / 2;
            let mut meters = self.meters(recipient.as_deref(), &run).into_iter();
            let (is_current, _) = self.link.change(|link| {
                let is_current = run.into_iter().all(|(granted, record)| {
                    let meter = meters.next().unwrap_or_default();
                    // A message without memory returns to its queue.
                    let content = record.zip(granted.deliveries).and_then(|(record, deliveries)| {
                        let bytes = record.memory();
                        let charge = (bytes <= memory.bytes()).then(|| memory.split(bytes))?;
                        Some((bytes, Content { record, deliveries, timeout, charge, meter }))
                    });
                    link.accept(poll, granted, content)
                });
                link.limit_memory(consumer, spare);
                is_current
            });
            if let Some(recipient) = recipient {
                recipient.inbox.signal(consumer);
            }
            if !is_current {
                return;
            }
        }
    }

    /// Reserves memory for as much of `run` as the consumer's connection may have. Waiting would delay the other consumers of
    /// the link, so it waits only for the first message of a consumer that has none.
    async fn reserve(
        &self,
        consumer: u64,
        recipient: &Recipient,
        run: &[(Granted, Option<Record>)],
    ) -> Result<Charge, RequestError> {
        let (node, holder) = (&self.consumers.node, recipient.ctx.holder.as_ref());
        let (mut first, mut total) = (None, 0);
        for (_, record) in run {
            let bytes = record.as_ref().map(Record::memory);
            (first, total) = (first.or(bytes), total + bytes.unwrap_or(0));
        }
        let first = first.unwrap_or(0);
        let wanted = total.min(node.pools().responses.fair_room(holder)).max(first);
        if let Some(charge) = node.pools().responses.try_charge_spare(holder, wanted) {
            return Ok(charge);
        }
        if !self.link.state.lock().link.is_starved(consumer) {
            return Ok(Charge::default());
        }
        node.memory().reserve_response(&recipient.ctx, first).await
    }

    /// The queue may have got another topic since the consumer was authorized.
    fn may_read(&self, recipient: &Recipient, topic: TopicId) -> bool {
        let is_granted =
            |name: String| authorize(&recipient.ctx, Permission::Read, Resource::Topic(&name)).is_ok();
        recipient.topics.contains(&topic)
            || !recipient.ctx.principal.is_user()
            || self.consumers.metadata.topic_name_of(topic).is_some_and(is_granted)
    }
}
