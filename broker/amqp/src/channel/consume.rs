//! The methods of the class `basic` that take and settle messages.

use tidemill_amqp_wire::{
    Exception, Method, ReplyCode,
    methods::{BasicConsume, BasicGet, BasicQos},
};
use tidemill_broker_core::{
    Deadline, RequestContext, RequestError,
    api::{DeclaredName, Disposition, QueueDeclaration, queue_keys},
};
use tidemill_types::{ErrorCode, Settings, Subcode};
use uuid::Uuid;

use super::{
    Caller, Channel, REQUEST_TIMEOUT,
    deliveries::{Deliveries, Source},
    requests::count,
};
use crate::{
    VirtualHost,
    arguments::{
        consumer_spec,
        stream::{STREAM_OFFSET, stream_consumer_spec},
    },
    connection::Connection,
    exceptions::{access_refused, exception, precondition_failed, queue_exception},
    names::REPLY_TO,
};

/// The memory of a consumer on its channel, on its link and at its queue.
const CONSUMER_BYTES: usize = 2 << 10;

fn consume_exception(error: &RequestError, vhost: &VirtualHost, queue: &str) -> Exception {
    match error.code() {
        ErrorCode::WrongState if !error.has_subcode(Subcode::QUEUE_LOCKED) => {
            access_refused(format!("{} in exclusive use", vhost.label("queue", queue)))
        }
        // There are too many consumers.
        ErrorCode::Overloaded => Exception::new(ReplyCode::NotAllowed, error.to_string()),
        _ => queue_exception(error, vhost, queue),
    }
}

/// Whether a queue behaves like a quorum queue, which tells its consumers how often a message was delivered before.
fn counts_deliveries(connection: &Connection, ctx: &RequestContext, stored: &str) -> bool {
    let setting = |key: &str| connection.broker.queues().catalog().find_setting(ctx, stored, key);
    setting(queue_keys::MAX_DELIVERIES).is_some()
        || setting(&format!("{}x-queue-type", queue_keys::DECLARED_ARGUMENT))
            .is_some_and(|kind| kind == "quorum")
}

/// Creates the queue for a channel's direct replies, and returns its name. It ends with its consumer.
async fn declare_reply_queue(connection: &Connection, ctx: &RequestContext) -> Result<String, Exception> {
    let declaration = QueueDeclaration {
        name: DeclaredName::Reply(format!("{REPLY_TO}.")),
        durable: false,
        exclusive: true,
        auto_delete: true,
        settings: connection.client.vhost.settings_for(""),
        arguments: Settings::default(),
    };
    let declared = connection.broker.queues().admin().declare_queue(ctx, declaration).await;
    declared.map(|queue| queue.info.name).map_err(|error| exception(&error))
}

impl Channel {
    fn open_deliveries(&mut self, caller: &Caller) -> Result<&mut Deliveries, Exception> {
        let deliveries = match self.deliveries.take() {
            Some(deliveries) => deliveries,
            None => {
                let deliveries = Deliveries::open(self.connection.clone(), self.number, caller)?;
                deliveries.queues.set_shared_prefetch(self.shared_prefetch.into());
                deliveries
            }
        };
        Ok(self.deliveries.insert(deliveries))
    }

    /// Returns the consumer's tag.
    pub(super) async fn consume(
        &mut self,
        caller: &Caller,
        method: &BasicConsume,
    ) -> Result<String, Exception> {
        let (connection, ctx, is_for_replies) =
            (self.connection.clone(), &caller.ctx, method.queue == REPLY_TO);
        let vhost = &connection.client.vhost;
        let (prefetch, mut queue) = (self.prefetch, method.queue.clone());
        let memory = connection.session.memory().keep_open("consumers", CONSUMER_BYTES);
        let memory = memory.map_err(|error| consume_exception(&error, vhost, &queue))?;
        let deliveries = self.open_deliveries(caller)?;
        let tag = match method.consumer_tag.as_str() {
            "" => format!("amq.ctag-{}", Uuid::new_v4().simple()),
            tag if deliveries.has_consumer(tag) => {
                return Err(Exception::new(
                    ReplyCode::NotAllowed,
                    format!("attempt to reuse consumer tag '{tag}'"),
                ));
            }
            tag => tag.to_owned(),
        };
        if connection.topology(ctx).stream_topic(&queue).await?.is_some() {
            let started =
                deliveries.queues.consume_stream(ctx, stream_consumer_spec(vhost, method, prefetch)?).await;
            let id = started.map_err(|error| consume_exception(&error, vhost, &queue))?;
            let source = Source { queue, no_ack: false, counts_deliveries: false };
            deliveries.add_consumer(id, tag.clone(), source, false, memory);
            return Ok(tag);
        }
        if method.arguments.get(STREAM_OFFSET).is_some() {
            // A missing stream or grant is reported instead of the argument.
            let found = connection.broker.queues().catalog().queue_info(ctx, &vhost.queue(&queue)).await;
            found.map_err(|error| queue_exception(&error, vhost, &queue))?;
        }
        let mut spec = consumer_spec(vhost, method, prefetch)?;
        if is_for_replies {
            if !method.no_ack {
                return Err(precondition_failed("reply consumer cannot acknowledge"));
            }
            if deliveries.reply_queue().is_some() {
                return Err(precondition_failed("reply consumer already set"));
            }
            queue = declare_reply_queue(&connection, ctx).await?;
            spec.queue.clone_from(&queue);
        }
        let stored = spec.queue.clone();
        let id = deliveries
            .queues
            .consume(ctx, spec)
            .await
            .map_err(|error| consume_exception(&error, vhost, &queue))?;
        let source = Source {
            queue,
            no_ack: method.no_ack,
            counts_deliveries: counts_deliveries(&connection, ctx, &stored),
        };
        deliveries.add_consumer(id, tag.clone(), source, is_for_replies, memory);
        Ok(tag)
    }

    /// Sends the response too.
    pub(super) async fn get(&mut self, caller: &Caller, method: &BasicGet) -> Result<(), Exception> {
        let (connection, number) = (self.connection.clone(), self.number);
        let (vhost, deliveries) = (&connection.client.vhost, self.open_deliveries(caller)?);
        if !deliveries.may_send().await {
            return Ok(());
        }
        // The wait for the quota does not count against the deadline.
        let (ctx, stored) =
            (&caller.ctx.with_deadline(Deadline::within(REQUEST_TIMEOUT)), vhost.queue(&method.queue));
        let got = deliveries.queues.get(ctx, &stored, method.no_ack).await;
        if got.as_ref().is_err_and(|error| error.code() == ErrorCode::UnknownQueue) {
            connection.topology(ctx).refuse_stream(&method.queue, "basic.get").await?;
        }
        match got.map_err(|error| queue_exception(&error, vhost, &method.queue))? {
            Some((delivery, available)) => {
                let counts_deliveries =
                    delivery.deliveries > 1 && counts_deliveries(&connection, ctx, &stored);
                let source = Source { queue: method.queue.clone(), no_ack: method.no_ack, counts_deliveries };
                deliveries.send_got(delivery, &source, count(available));
            }
            None => connection.output.method(number, &Method::BasicGetEmpty),
        }
        Ok(())
    }

    pub(super) fn set_prefetch(&mut self, method: &BasicQos) -> Result<(), Exception> {
        if method.prefetch_size != 0 {
            return Err(Exception::new(
                ReplyCode::NotImplemented,
                format!("prefetch_size!=0 ({})", method.prefetch_size),
            ));
        }
        // As in RabbitMQ, a prefetch for each consumer removes an earlier one for the channel.
        (self.prefetch, self.shared_prefetch) =
            if method.global { (self.prefetch, method.prefetch_count) } else { (method.prefetch_count, 0) };
        if let Some(deliveries) = &self.deliveries {
            deliveries.queues.set_shared_prefetch(self.shared_prefetch.into());
            if !method.global {
                deliveries.queues.set_prefetch(self.prefetch.into());
            }
        }
        Ok(())
    }

    /// Settles the delivery with `tag`, or with `multiple` all up to it. Tag 0 then stands for all.
    pub(super) fn settle(
        &mut self,
        tag: u64,
        multiple: bool,
        disposition: Disposition,
    ) -> Result<(), Exception> {
        self.connection.session.memory().client_progressed();
        let unknown = || precondition_failed(format!("unknown delivery tag {tag}"));
        let is_all = multiple && tag == 0;
        let Some(Deliveries { queues, .. }) = &self.deliveries else {
            return if is_all { Ok(()) } else { Err(unknown()) };
        };
        let failed = |error: RequestError| {
            if error.code() == ErrorCode::InvalidReceipt { unknown() } else { exception(&error) }
        };
        if !multiple && self.transaction.is_none() {
            return queues.settle(&[tag], disposition).map_err(failed);
        }
        if !is_all && (self.is_staged(tag) || !queues.is_unsettled(tag)) {
            // No delivery has tag 0. If the core has closed the channel, the error says why instead.
            return queues.settle(&[0], disposition).map_err(failed);
        }
        let tags =
            if multiple { queues.unsettled_up_to(if is_all { u64::MAX } else { tag }) } else { vec![tag] };
        let Some(transaction) = &mut self.transaction else {
            return queues.settle(&tags, disposition).map_err(failed);
        };
        for tag in tags {
            transaction.settlements.entry(tag).or_insert(disposition);
        }
        Ok(())
    }

    /// Requeues all unsettled deliveries at once, even in a transaction.
    pub(super) fn recover(&self, requeue: bool) -> Result<(), Exception> {
        if !requeue {
            return Err(Exception::new(ReplyCode::NotImplemented, "requeue=false"));
        }
        let Some(Deliveries { queues, .. }) = &self.deliveries else { return Ok(()) };
        let mut tags = queues.unsettled_up_to(u64::MAX);
        tags.retain(|tag| !self.is_staged(*tag));
        queues.settle(&tags, Disposition::Requeue).map_err(|error| exception(&error))
    }

    fn is_staged(&self, tag: u64) -> bool {
        self.transaction.as_ref().is_some_and(|transaction| transaction.settlements.contains_key(&tag))
    }
}
