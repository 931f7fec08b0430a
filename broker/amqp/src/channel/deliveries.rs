//! A channel's consumers, and the frames of the messages that they get.

use std::{collections::HashMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use tidemill_amqp_wire::{
    Exception, Method, Value,
    methods::{BasicCancel, BasicDeliver, BasicGetOk},
};
use tidemill_broker_core::{
    Charge, Deadline, QueueChannel, RequestContext,
    api::{ChannelEvent, ConsumerId, QueueDelivery},
    listener::Meter,
};

use crate::{
    arguments::stream::STREAM_OFFSET,
    connection::{Connection, Receipt},
    exceptions::exception,
    message::{self, Outgoing},
    metrics::Counted,
};

/// A channel adds about this many bytes of deliveries before the other channels and its own commands get a turn.
const TURN_BYTES: u64 = 64 << 10;

/// The queue that a consumer or a get reads.
pub(super) struct Source {
    /// Its name for the client.
    pub(super) queue: String,
    pub(super) no_ack: bool,
    /// Whether a redelivery gets `x-delivery-count`.
    pub(super) counts_deliveries: bool,
}

struct Consumer {
    tag: String,
    source: Source,
    _counted: Counted,
    _memory: Charge,
}

/// How a message is announced.
enum Announcement<'a> {
    /// To the consumer with this tag.
    Deliver(&'a str),
    /// With this many messages left in the queue.
    Get(u32),
}

pub(super) struct Deliveries {
    connection: Arc<Connection>,
    number: u16,
    pub(super) queues: Arc<QueueChannel>,
    /// Those of the request that opened `queues`. They look names up and charge the deliveries.
    ctx: RequestContext,
    meter: Meter,
    consumers: HashMap<ConsumerId, Consumer>,
    by_tag: HashMap<String, ConsumerId>,
    /// The consumer of direct replies, and the name of its queue.
    reply: Option<(ConsumerId, Bytes)>,
    /// Whether a delivery may be acknowledged by its write.
    has_auto_acks: bool,
}

impl Deliveries {
    pub(super) fn open(
        connection: Arc<Connection>,
        number: u16,
        caller: &super::Caller,
    ) -> Result<Self, Exception> {
        let queues = Arc::new(
            connection.broker.queues().consumers().open_channel().map_err(|error| exception(&error))?,
        );
        Ok(Self {
            connection,
            number,
            queues,
            ctx: caller.ctx.clone(),
            meter: caller.meter.clone(),
            consumers: HashMap::new(),
            by_tag: HashMap::new(),
            reply: None,
            has_auto_acks: false,
        })
    }

    pub(super) fn has_consumer(&self, tag: &str) -> bool {
        self.by_tag.contains_key(tag)
    }

    pub(super) fn reply_queue(&self) -> Option<Bytes> {
        self.reply.as_ref().map(|(_, queue)| queue.clone())
    }

    pub(super) fn add_consumer(
        &mut self,
        id: ConsumerId,
        tag: String,
        source: Source,
        is_for_replies: bool,
        memory: Charge,
    ) {
        if is_for_replies {
            self.reply = Some((id, source.queue.clone().into()));
        }
        self.has_auto_acks |= source.no_ack;
        self.by_tag.insert(tag.clone(), id);
        self.consumers.insert(
            id,
            Consumer {
                tag,
                source,
                _counted: Counted::new(&self.connection.shared.metrics.consumers),
                _memory: memory,
            },
        );
    }

    /// Cancels the consumer with this tag, if there is one, and waits until that is stored.
    pub(super) async fn cancel(&mut self, tag: &str, deadline: Deadline) -> Result<(), Exception> {
        let Some(id) = self.by_tag.get(tag).copied() else { return Ok(()) };
        self.forget(id);
        self.queues.cancel(id, deadline).await.map_err(|error| exception(&error))
    }

    /// Returns the consumer's tag.
    fn forget(&mut self, id: ConsumerId) -> Option<String> {
        self.reply.take_if(|(consumer, _)| *consumer == id);
        let Consumer { tag, .. } = self.consumers.remove(&id)?;
        self.by_tag.remove(&tag);
        self.connection.listing.remove_consumer(self.number, &tag);
        Some(tag)
    }

    /// Waits until the user's quota and the socket allow a delivery. Returns false if the client has gone.
    pub(super) async fn may_send(&self) -> bool {
        self.meter.output_turn().await;
        self.connection.output.has_room().await
    }

    /// Dropping the future loses no event.
    pub(super) async fn next_event(&self) -> ChannelEvent {
        if self.may_send().await { self.queues.next_event().await } else { std::future::pending().await }
    }

    /// Sends `first`, and then the events that are ready until the channel's turn is over.
    pub(super) fn deliver(&mut self, first: ChannelEvent) -> Result<(), Exception> {
        let turn = self.meter.record_allowance().unwrap_or(0).min(TURN_BYTES);
        let (mut next, mut bytes) = (Some(first), 0_usize);
        while let Some(event) = next {
            match event {
                ChannelEvent::Delivery(id, delivery) => {
                    if let Some(Consumer { tag, source, .. }) = self.consumers.get(&id) {
                        bytes += self.send(delivery, source, &Announcement::Deliver(tag));
                    }
                }
                ChannelEvent::Cancelled(id, _) => {
                    if let Some(consumer_tag) =
                        self.forget(id).filter(|_| self.connection.client.takes_cancels)
                    {
                        self.connection
                            .output
                            .method(self.number, &BasicCancel { consumer_tag, no_wait: true }.into());
                    }
                }
                ChannelEvent::Closed(error) => return Err(exception(&error)),
            }
            next = if (bytes as u64) < turn { self.queues.try_next_event() } else { None };
        }
        self.meter.charge_response(bytes);
        Ok(())
    }

    pub(super) fn send_got(&mut self, delivery: QueueDelivery, source: &Source, message_count: u32) {
        self.has_auto_acks |= source.no_ack;
        self.meter.charge_response(self.send(delivery, source, &Announcement::Get(message_count)));
    }

    /// Returns the size of the message's frames.
    fn send(&self, delivery: QueueDelivery, source: &Source, announcement: &Announcement<'_>) -> usize {
        let QueueDelivery { tag: delivery_tag, record, deliveries, offset, charge } = delivery;
        let Outgoing { exchange, routing_key, mut properties, body } =
            message::decode(record, &source.queue, &self.connection.topology(&self.ctx));
        if let Some(offset) = offset {
            properties.headers.get_or_insert_default().insert(STREAM_OFFSET, Value::I64(offset.0));
        }
        let redelivered = deliveries > 1;
        if redelivered && source.counts_deliveries {
            properties
                .headers
                .get_or_insert_default()
                .insert("x-delivery-count", Value::I64((deliveries - 1).into()));
        }
        let method: Method = match *announcement {
            Announcement::Deliver(tag) => BasicDeliver {
                consumer_tag: tag.to_owned(),
                delivery_tag,
                redelivered,
                exchange,
                routing_key,
            }
            .into(),
            Announcement::Get(message_count) => {
                BasicGetOk { delivery_tag, redelivered, exchange, routing_key, message_count }.into()
            }
        };
        self.connection.shared.metrics.delivered.inc();
        let receipt = Receipt { charge, auto_ack: source.no_ack.then_some((&self.queues, delivery_tag)) };
        self.connection.output.delivery(self.number, &method, (&properties, &body), receipt)
    }

    /// Cancels the consumers and requeues what is unsettled. The future resolves once that is stored.
    pub(super) fn close(self, timeout: Duration) -> BoxFuture<'static, Result<(), Exception>> {
        Box::pin(async move {
            if self.has_auto_acks {
                // Otherwise the client would get messages that also return to their queues.
                self.connection.output.flushed().await;
            }
            self.queues.close(Deadline::within(timeout)).await.map_err(|error| exception(&error))
        })
    }
}
