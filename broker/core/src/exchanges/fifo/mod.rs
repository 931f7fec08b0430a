//! SNS's FIFO topics. One coordinator orders and deduplicates a topic's messages in a journal, and then delivers them.
//!
//! ```text
//! publish_fifo ──Order──> the coordinator's journal ──durable──> one Publisher for each topic ──> queues
//! ```
//!
//! `docs/protocol/exchanges.md` describes the protocol.

mod changes;
mod deliver;
mod machine;
mod message;
mod owed;

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Quota, RequestContext},
    api::fifo::{FIFO_TOPIC_ID, FifoMessage, FifoReceipt},
    coordinator,
    error::RequestError,
    limits,
    metadata::{InternalTopic, Topic, name_of},
    peers::Service,
    routing::{
        Doubt, FullDisks, LastPause, Owner, RetryPolicy, Scoped, declare_requests, with_retry_deadline,
    },
};
use tidemill_broker_queues::{TO_FIFO_TOPIC, sends::once};
use tidemill_fifo::FifoTopic;
use tidemill_record::partition_for_key;
use tidemill_types::{
    BookieState, CleanupPolicy, Epoch, ErrorCode, MemberRole, PartitionId, exchange::ExchangeRecord,
};

pub(super) use self::{machine::FifoMachine, owed::Owed};
use super::{Exchanges, unknown_exchange};

/// The most bytes of one request's messages, with their envelopes. Each message must fit one entry of the journal.
const MAX_REQUEST_BYTES: usize = limits::MAX_PRODUCE_BYTES - (256 << 10);

pub(crate) const JOURNAL: InternalTopic = InternalTopic {
    name: "__fifo_topics",
    // Small, because space comes back by whole ledgers after a snapshot.
    roll_bytes: 32 << 20,
    cleanup: CleanupPolicy::Delete,
    older_cleanup: None,
};

const RETRIES: RetryPolicy = RetryPolicy {
    repeatable: true,
    full_disks: FullDisks::StopUnlessInDoubt,
    last_pause: LastPause::Skip,
    doubt: Doubt::Unknown(|last| RequestError::outcome_unknown(last.to_string())),
};

declare_requests! {
    service = Service::Queues, scope_tag = [TO_FIFO_TOPIC];
    fn dispatch(exchanges: &Exchanges, ctx, scope: ());

    /// Adds messages to a topic's journal, and returns a receipt for each once all are delivered.
    Order { partition: PartitionId, topic: FifoTopic, messages: Vec<FifoMessage> } -> Vec<FifoReceipt>
    where tag = [0], target = Owner(partition), repeatable = true
    { Box::pin(exchanges.order_here(ctx, partition, topic, messages)).await }
}

fn topic_of(exchange: &ExchangeRecord) -> FifoTopic {
    let id = exchange.config.settings.get(FIFO_TOPIC_ID).unwrap_or_default();
    FifoTopic { name: exchange.name.to_string(), id: id.to_owned() }
}

impl Exchanges {
    /// Publishes messages to a FIFO topic, and returns once every destination has stored or refused them. All destinations
    /// get the topic's messages in one order. A duplicate of a message from the last five minutes reaches none.
    ///
    /// # Errors
    /// As [`Publisher::publish`](crate::Publisher::publish). After `OUTCOME_UNKNOWN`, each message is delivered to all
    /// destinations or to none, and it is safe to repeat the request.
    pub fn publish_fifo<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        exchange: &'a ExchangeRecord,
        mut messages: Vec<FifoMessage>,
    ) -> BoxFuture<'a, Result<Vec<FifoReceipt>, RequestError>> {
        Box::pin(async move {
            RequestError::check_count("messages", messages.len(), 1, limits::MAX_QUEUE_MESSAGES)?;
            let bytes: usize = messages.iter().map(message::entry_bytes).sum();
            if bytes > MAX_REQUEST_BYTES {
                let why = format!("with their envelopes they take {bytes} bytes");
                let allowed = format!("at most {MAX_REQUEST_BYTES} bytes");
                return Err(RequestError::field(ErrorCode::MessageTooLarge, "messages", &why, &allowed));
            }
            let (ctx, topic) = (&with_retry_deadline(ctx), &topic_of(exchange));
            let (publisher, _events) = self.publisher();
            for message in &mut messages {
                message.deduplication.id =
                    Some(once::id_of(&message.record, message.deduplication.id.take()));
                let copies = publisher.admit(ctx, &message::routed(topic, message)).await?;
                // The topic's coordinator stores and counts them later, and does not know the user.
                ctx.principal.charge_records(Quota::BytesIn, message::stored_bytes(message, &copies));
            }
            let attempt = |_: bool| self.order(ctx, topic, &messages);
            RETRIES.run(ctx.deadline, self.node.stopping(), attempt).await
        })
    }

    /// Makes one attempt at the topic's coordinator.
    fn order<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: &'a FifoTopic,
        messages: &'a [FifoMessage],
    ) -> BoxFuture<'a, Result<Vec<FifoReceipt>, RequestError>> {
        Box::pin(async move {
            let journal = self.metadata.get_or_create(&JOURNAL, ctx.deadline).await?;
            let index = partition_for_key(topic.name.as_bytes(), journal.count);
            let partition = PartitionId { topic: journal.id, index };
            let owner = self.router.owner_of(partition);
            let owner = owner.ok_or_else(|| RequestError::no_owner(&name_of(&journal, partition)))?;
            let request = Scoped((), Order { partition, topic: topic.clone(), messages: messages.to_vec() });
            self.router.call_owner(ctx, &(owner, partition), request, self).await
        })
    }

    async fn order_here(
        &self,
        ctx: &RequestContext,
        partition: PartitionId,
        topic: FifoTopic,
        messages: Vec<FifoMessage>,
    ) -> Result<Vec<FifoReceipt>, RequestError> {
        let journal = self.metadata.topic(JOURNAL.name).map_err(|_| JOURNAL.being_created())?;
        self.check_disks(&journal)?;
        if !self.has_fifo_topic(ctx, &topic).await? {
            return Err(unknown_exchange(&topic.name));
        }
        let id = journal.partition(partition.index)?;
        let log = self.ownership.ready_log(&journal, id, Epoch(0), ctx.deadline).await?;
        let handle = self.fifo_topics.get(&log, &name_of(&journal, id), ctx.deadline).await?;
        let key = topic.clone();
        let accepted = handle.apply(ctx.deadline, move |machine, now| machine.accept(&key, messages, now));
        let receipts = accepted.await??;
        // A duplicate waits for its original.
        let last = receipts.iter().map(|receipt| receipt.sequence).max().unwrap_or(0);
        let key = topic.clone();
        let delivered = handle
            .park(topic.clone(), move |machine| machine.journal.has_delivered(&key, last).then_some(()));
        if !matches!(ctx.deadline.bound(delivered).await, Ok(Ok(()))) {
            return Err(RequestError::outcome_unknown(
                "the topic has the messages, but not every queue has them yet",
            ));
        }
        // The journal also finishes the messages of a deleted topic, which may have reached no queue.
        if !self.knows_fifo_topic(&topic) {
            return Err(RequestError::outcome_unknown("the topic was deleted during the delivery"));
        }
        Ok(receipts)
    }

    fn knows_fifo_topic(&self, topic: &FifoTopic) -> bool {
        self.stored_exchange(&topic.name).is_some_and(|record| topic_of(&record) == *topic)
    }

    /// Whether the topic exists, even if it was created through another broker a moment ago.
    async fn has_fifo_topic(&self, ctx: &RequestContext, topic: &FifoTopic) -> Result<bool, RequestError> {
        if self.knows_fifo_topic(topic) {
            return Ok(true);
        }
        Box::pin(self.metadata.refresh_metadata(ctx)).await?;
        Ok(self.knows_fifo_topic(topic))
    }

    /// An internal topic may use the headroom of full disks, which is not meant for new messages.
    fn check_disks(&self, journal: &Topic) -> Result<(), RequestError> {
        let table = self.metadata.mirror().table();
        let count =
            |state| table.members_of(MemberRole::Bookie).filter(|bookie| bookie.state == state).count();
        let needed = table.topic(journal.id).map_or(1, |topic| topic.config.replication.ack_quorum);
        if count(BookieState::Ro) > 0 && count(BookieState::Rw) < usize::from(needed) {
            return Err(RequestError::new(ErrorCode::DiskFull, "the bookies' disks are full"));
        }
        Ok(())
    }

    /// Runs a request about a queue or a FIFO topic that another broker has forwarded.
    ///
    /// # Errors
    /// The request is malformed, this broker is not responsible for it, or the operation failed.
    pub fn serve_queue_request<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: &'a [u8],
    ) -> BoxFuture<'a, Result<Bytes, RequestError>> {
        Box::pin(async move {
            let (ctx, request) = self.queue_calls.open_request(ctx, request).await?;
            match request {
                [TO_FIFO_TOPIC, rest @ ..] => dispatch(self, &ctx, rest)?.await,
                other => self.queue_calls.serve_request(&ctx, other).await,
            }
        })
    }

    /// This broker's coordinators of FIFO topics that do not serve, each with the reason.
    pub(crate) fn stopped_coordinators(&self) -> Vec<(PartitionId, String)> {
        self.fifo_topics.stopped(&self.metadata, &self.ownership, JOURNAL.name)
    }
}

/// Runs this broker's coordinators until it stops.
pub(super) fn run(exchanges: &Arc<Exchanges>) -> BoxFuture<'_, ()> {
    let empty = move |_: &Topic, id: PartitionId| FifoMachine::new(exchanges.clone(), id);
    let Exchanges { node, metadata, ownership, fifo_topics, .. } = &**exchanges;
    Box::pin(coordinator::host::run(node, metadata, ownership, JOURNAL.name, fifo_topics, empty))
}

#[cfg(test)]
mod tests {
    use tidemill_types::TopicId;

    use super::*;

    #[test]
    fn the_request_keeps_its_bytes() {
        let partition = PartitionId { topic: TopicId(7), index: 2 };
        let topic = FifoTopic { name: "t".to_owned(), id: "i".to_owned() };
        let request = Scoped((), Order { partition, topic, messages: Vec::new() });
        assert_eq!(request.encode(None).unwrap(), [1, 64, 0, 7, 2, 1, b't', 1, b'i', 0]);
    }
}
