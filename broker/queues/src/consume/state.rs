//! The consumers and deliveries of one channel.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use tidemill_broker_base::{
    access::Receiving,
    api::{ChannelEvent, ConsumerId, QueueDelivery},
    error::RequestError,
};
use tidemill_queue::{Action, Held, Taken};
use tidemill_types::ErrorCode;
use tokio::time::Instant;

use super::{
    inbox::Inbox,
    link::{Attachment, Content, QueueLink},
    stream::{Feed, StreamConsumer},
};

/// Stands for no limit.
pub(super) const UNLIMITED: u32 = u32::MAX;
/// A channel that ends gives its messages back without a backoff, like a lease that runs out.
const ABANDON: Action = Action::Release { delay_ms: Some(0), error: None, not_started: false };
/// Changes that are stored are forgotten when this many links have some.
const MAX_PENDING_LINKS: usize = 32;

pub(super) struct Consumer {
    pub(super) attachment: Attachment,
    /// The one that it started with.
    pub(super) prefetch: u32,
    pub(super) auto_ack: bool,
    pub(super) timeout: Option<Duration>,
    pub(super) _listed: Receiving,
}

/// A message that the front has got.
pub(super) struct Unsettled {
    pub(super) link: Arc<QueueLink>,
    pub(super) consumer: u64,
    pub(super) lease: Held,
    /// When its consumer timeout ends.
    pub(super) due: Option<Instant>,
}

#[derive(Default)]
pub(super) struct ChannelState {
    pub(super) consumers: BTreeMap<u64, Consumer>,
    /// By tag.
    pub(super) unsettled: BTreeMap<u64, Unsettled>,
    pub(super) stream_consumers: BTreeMap<u64, StreamConsumer>,
    /// The unsettled deliveries from streams, by tag. They have no lease and no timeout, and `limit` does not count them.
    streamed: BTreeMap<u64, Arc<Feed>>,
    /// The messages that are acknowledged once they are written, in order of tag.
    unwritten: VecDeque<(u64, Unsettled)>,
    /// The ends of the consumer timeouts, each with its tag.
    pub(super) timeouts: BTreeSet<(Instant, u64)>,
    last_tag: u64,
    /// The consumer that was served last.
    turn: u64,
    /// The most unsettled messages of all consumers together.
    limit: Option<u32>,
    /// The latest change on each link that may not be stored yet, by the link's ID.
    pending: BTreeMap<u64, (Arc<QueueLink>, u64)>,
    pub(super) closed: Option<RequestError>,
}

impl ChannelState {
    pub(super) fn check_open(&self) -> Result<(), RequestError> {
        self.closed.clone().map_or(Ok(()), Err)
    }

    pub(super) fn next_event(&mut self, inbox: &Inbox) -> Option<ChannelEvent> {
        loop {
            if let Some(error) = &self.closed {
                return Some(ChannelEvent::Closed(error.clone()));
            }
            let id = inbox.take_after(self.turn)?;
            self.turn = id;
            if let Some(event) = self.stream_event(id) {
                inbox.add(id);
                return Some(event);
            }
            let Some(consumer) = self.consumers.get(&id) else { continue };
            let (link, auto_ack, timeout) =
                (consumer.attachment.link.clone(), consumer.auto_ack, consumer.timeout);
            match link.change(|link| link.take(id)).0 {
                Taken::Nothing => {}
                Taken::Message(lease, content) => {
                    inbox.add(id);
                    let message = Unsettled { link, consumer: id, lease, due: None };
                    return Some(ChannelEvent::Delivery(
                        ConsumerId(id),
                        self.deliver(message, content, auto_ack, timeout),
                    ));
                }
                Taken::Ended(why) => match link.failure() {
                    Some(error) => self.close(error),
                    None => {
                        self.consumers.remove(&id);
                        return Some(ChannelEvent::Cancelled(ConsumerId(id), link.error(why)));
                    }
                },
            }
        }
    }

    fn stream_event(&mut self, id: u64) -> Option<ChannelEvent> {
        let feed = self.stream_consumers.get(&id)?.feed.clone();
        match feed.take().transpose()? {
            Ok((offset, record, charge)) => {
                self.last_tag += 1;
                self.streamed.insert(self.last_tag, feed);
                let delivery =
                    QueueDelivery { tag: self.last_tag, record, deliveries: 1, offset: Some(offset), charge };
                Some(ChannelEvent::Delivery(ConsumerId(id), delivery))
            }
            Err(why) => {
                self.stream_consumers.remove(&id);
                Some(ChannelEvent::Cancelled(ConsumerId(id), why))
            }
        }
    }

    pub(super) fn is_unsettled(&self, tag: u64) -> bool {
        self.unsettled.contains_key(&tag) || self.streamed.contains_key(&tag)
    }

    pub(super) fn unsettled_up_to(&self, last_tag: u64) -> Vec<u64> {
        let mut tags: Vec<u64> = self.unsettled.range(..=last_tag).map(|(tag, _)| *tag).collect();
        tags.extend(self.streamed.range(..=last_tag).map(|(tag, _)| *tag));
        tags.sort_unstable();
        tags
    }

    /// Gives a message the next tag. `timeout` replaces that of its queue.
    pub(super) fn deliver(
        &mut self,
        mut message: Unsettled,
        content: Content,
        auto_ack: bool,
        timeout: Option<Duration>,
    ) -> QueueDelivery {
        self.last_tag += 1;
        let tag = self.last_tag;
        content.meter.count_records([&content.record]);
        if auto_ack {
            self.unwritten.push_back((tag, message));
        } else {
            message.due = timeout.or(content.timeout).and_then(|timeout| Instant::now().checked_add(timeout));
            self.timeouts.extend(message.due.map(|due| (due, tag)));
            self.unsettled.insert(tag, message);
            self.share_limit();
        }
        QueueDelivery {
            tag,
            record: content.record,
            deliveries: content.deliveries,
            offset: None,
            charge: content.charge,
        }
    }

    /// Fails unless the delivery with this tag has to be settled.
    pub(super) fn check_tag(&self, tag: u64) -> Result<(), RequestError> {
        self.check_open()?;
        if self.is_unsettled(tag) {
            return Ok(());
        }
        let why = format!("the channel has no unsettled delivery {tag}");
        Err(RequestError::field(
            ErrorCode::InvalidReceipt,
            "tag",
            &why,
            "the tag of a delivery that is not settled",
        ))
    }

    /// Settles those of the deliveries that are unsettled.
    pub(super) fn settle(&mut self, tags: &[u64], action: &Action) {
        let mut messages = Vec::with_capacity(tags.len());
        for tag in tags {
            if let Some(feed) = self.streamed.remove(tag) {
                feed.settle_one();
            }
            let Some(message) = self.unsettled.remove(tag) else { continue };
            if let Some(due) = message.due {
                self.timeouts.remove(&(due, *tag));
            }
            messages.push(message);
        }
        self.submit(&messages, action);
        self.share_limit();
    }

    pub(super) fn written(&mut self, last_tag: u64) {
        let count = self.unwritten.partition_point(|(tag, _)| *tag <= last_tag);
        let messages: Vec<Unsettled> = self.unwritten.drain(..count).map(|(_, message)| message).collect();
        self.submit(&messages, &Action::Acknowledge);
    }

    fn submit(&mut self, messages: &[Unsettled], action: &Action) {
        for run in messages.chunk_by(|a, b| a.link.id == b.link.id) {
            let link = &run[0].link;
            let ((), change) = link.change(|link| {
                for message in run {
                    link.settle(message.consumer, message.lease, action.clone());
                }
            });
            self.note_change(link, change);
        }
    }

    fn note_change(&mut self, link: &Arc<QueueLink>, change: u64) {
        if let Some((_, latest)) = self.pending.get_mut(&link.id) {
            *latest = change;
            return;
        }
        if self.pending.len() >= MAX_PENDING_LINKS {
            self.forget_stored();
        }
        self.pending.insert(link.id, (link.clone(), change));
    }

    fn forget_stored(&mut self) {
        self.pending.retain(|_, (link, change)| !link.is_stored(*change));
    }

    /// The changes that are not stored yet.
    pub(super) fn pending(&mut self) -> Vec<(Arc<QueueLink>, u64)> {
        self.forget_stored();
        self.pending.values().cloned().collect()
    }

    pub(super) fn cancel(&mut self, id: u64) {
        self.stream_consumers.remove(&id);
        let Some(consumer) = self.consumers.remove(&id) else { return };
        let link = consumer.attachment.link.clone();
        drop(consumer);
        let ((), change) = link.change(|_| ());
        self.note_change(&link, change);
    }

    /// How many more messages the channel's limit allows.
    pub(super) fn cap(&self) -> u32 {
        let unsettled = u32::try_from(self.unsettled.len()).unwrap_or(UNLIMITED);
        self.limit.map_or(UNLIMITED, |limit| limit.saturating_sub(unsettled))
    }

    pub(super) fn set_limit(&mut self, limit: Option<u32>) {
        self.limit = limit;
        self.set_caps();
    }

    fn share_limit(&self) {
        if self.limit.is_some() {
            self.set_caps();
        }
    }

    /// Each consumer may take all that the limit allows. What then exceeds it returns to its queue.
    fn set_caps(&self) {
        let cap = self.cap();
        for (id, consumer) in self.consumers.iter().filter(|(_, consumer)| !consumer.auto_ack) {
            consumer.attachment.link.change(|link| link.set_cap(*id, cap));
        }
    }

    /// Returns all messages and cancels all consumers. Only the first call has an effect.
    pub(super) fn close(&mut self, why: RequestError) {
        if self.closed.is_some() {
            return;
        }
        self.closed = Some(why);
        self.timeouts.clear();
        self.stream_consumers.clear();
        self.streamed.clear();
        let unwritten = std::mem::take(&mut self.unwritten).into_iter().map(|(_, message)| message);
        let messages: Vec<Unsettled> =
            std::mem::take(&mut self.unsettled).into_values().chain(unwritten).collect();
        for (id, consumer) in &self.consumers {
            consumer.attachment.link.change(|link| link.set_cap(*id, 0));
        }
        // Before the cancellations, so that a consumer which takes over finds them ahead of later messages.
        self.submit(&messages, &ABANDON);
        for id in self.consumers.keys().copied().collect::<Vec<_>>() {
            self.cancel(id);
        }
    }
}
