//! Consumers of queues, which get messages pushed through a `QueueChannel`.

use std::time::Duration;

use super::produce::Record;
use crate::{error::RequestError, memory::ResponseCharge};

/// A consumer to start.
#[derive(Clone, Debug, Default)]
pub struct ConsumerSpec {
    /// The name of a stored or temporary queue.
    pub queue: String,
    /// The most unsettled messages that it may have. With 0, only the rate at which the front takes them limits it.
    pub prefetch: u32,
    /// Its messages are acknowledged once the front has written them. No prefetch applies.
    pub auto_ack: bool,
    /// It gets messages only while no consumer with a higher priority can take one.
    pub priority: i32,
    /// It must be the queue's only consumer.
    pub exclusive: bool,
    /// The channel is closed if it holds a message for longer. It replaces the queue's `queue.consumer.timeout.ms`.
    pub timeout: Option<Duration>,
}

/// Identifies a consumer on its broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConsumerId(pub u64);

/// A message that is leased to a channel until it is settled or the channel closes.
#[derive(Debug)]
pub struct QueueDelivery {
    /// Settles it. A channel numbers its deliveries from 1, without gaps.
    pub tag: u64,
    /// As stored, including the reserved headers.
    pub record: Record,
    /// Deliveries by this queue, including this one.
    pub deliveries: u32,
    /// Its offset, if it comes from a stream.
    pub offset: Option<tidemill_types::Offset>,
    /// Its part of the broker's memory. Watch it and keep it until the message has been written.
    pub charge: ResponseCharge,
}

/// What a channel reports.
#[derive(Debug)]
pub enum ChannelEvent {
    /// A message for a consumer.
    Delivery(ConsumerId, QueueDelivery),
    /// The consumer has ended, usually with `UNKNOWN_QUEUE` because its queue was deleted. Its deliveries can still be settled.
    Cancelled(ConsumerId, RequestError),
    /// The channel has closed, and its messages return to their queues. The error is `RECEIPT_EXPIRED` after a consumer
    /// timeout, `SESSION_EXPIRED` if the broker has lost its session, and `NOT_READY` if it stops or the front closed it.
    Closed(RequestError),
}

/// What a client does with a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disposition {
    /// Removes the message.
    Acknowledge,
    /// Returns it to its place in the queue. The delivery counts.
    Requeue,
    /// Gives it up: it becomes a dead letter, or is dropped.
    Reject,
}
