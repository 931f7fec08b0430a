//! The methods that have a response. Each first waits until the channel's earlier publishes and settlements are stored.

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_amqp_wire::{
    Exception, Method, ReplyCode,
    methods::{
        AccessRequestOk, BasicCancelOk, BasicConsumeOk, ChannelFlowOk, ExchangeBind, ExchangeUnbind,
        QueueBind, QueueDeclare, QueueDeclareOk, QueueDeleteOk, QueuePurgeOk, QueueUnbind,
    },
};
use tidemill_broker_core::{Deadline, RequestContext};

use super::{Caller, Channel, REQUEST_TIMEOUT, outcomes::Mode};
use crate::{
    BindingSpec, BindingTarget,
    exceptions::{exception, is_transient, precondition_failed},
    names::REPLY_TO,
};

/// The pause before a method is repeated because the cluster could not serve it.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// A number of messages or consumers in a response.
pub(super) fn count(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

/// Whether the client has asked for no response.
fn is_silent(method: &Method) -> bool {
    match method {
        Method::ExchangeDeclare(method) => method.no_wait,
        Method::ExchangeDelete(method) => method.no_wait,
        Method::ExchangeBind(method) => method.no_wait,
        Method::ExchangeUnbind(method) => method.no_wait,
        Method::QueueDeclare(method) => method.no_wait,
        Method::QueueBind(method) => method.no_wait,
        Method::QueuePurge(method) => method.no_wait,
        Method::QueueDelete(method) => method.no_wait,
        Method::BasicConsume(method) => method.no_wait,
        Method::BasicCancel(method) => method.no_wait,
        Method::ConfirmSelect(method) => method.no_wait,
        _ => false,
    }
}

impl Channel {
    pub(super) fn request(
        &mut self,
        mut caller: Caller,
        mut method: Method,
    ) -> BoxFuture<'_, Result<(), Exception>> {
        Box::pin(async move {
            self.expand_queue_name(&mut method)?;
            self.outcomes.flush().await?;
            self.flush_settlements().await?;
            let deadline = Deadline::within(REQUEST_TIMEOUT);
            caller.ctx.deadline = deadline;
            // A second attempt of these would find nothing left to do, and report success.
            let is_repeatable =
                !matches!(method, Method::TxCommit | Method::BasicCancel(_) | Method::BasicRecover(_));
            let response = loop {
                match self.attempt(&caller, &method).await {
                    Err(failure)
                        if is_repeatable
                            && is_transient(&failure)
                            && !deadline.passed()
                            && !self.connection.is_abandoned() =>
                    {
                        tracing::debug!(method = method.name(), error = %failure, "repeating an AMQP method");
                    }
                    result => break result?,
                }
                tokio::time::sleep(RETRY_DELAY).await;
            };
            self.update_listing(&method, response.as_ref());
            if let Some(response) = response.filter(|_| !is_silent(&method)) {
                self.send(&response);
            }
            Ok(())
        })
    }

    async fn flush_settlements(&mut self) -> Result<(), Exception> {
        let Some(deliveries) = &self.deliveries else { return Ok(()) };
        deliveries.queues.flush(Deadline::within(REQUEST_TIMEOUT)).await.map_err(|error| exception(&error))
    }

    /// An empty queue name means the channel's last declared queue. So does an empty binding key together with it.
    fn expand_queue_name(&self, method: &mut Method) -> Result<(), Exception> {
        let (queue, key) = match method {
            Method::BasicGet(method) => (&mut method.queue, None),
            Method::BasicConsume(method) => (&mut method.queue, None),
            Method::QueueDelete(method) => (&mut method.queue, None),
            Method::QueuePurge(method) => (&mut method.queue, None),
            Method::QueueBind(method) => (&mut method.queue, Some(&mut method.routing_key)),
            Method::QueueUnbind(method) => (&mut method.queue, Some(&mut method.routing_key)),
            _ => return Ok(()),
        };
        if !queue.is_empty() {
            return Ok(());
        }
        if self.last_queue.is_empty() {
            return Err(Exception::new(ReplyCode::NotFound, "no previously declared queue"));
        }
        queue.clone_from(&self.last_queue);
        if let Some(key) = key.filter(|key| key.is_empty()) {
            key.clone_from(&self.last_queue);
        }
        Ok(())
    }

    /// Runs a method, and returns the response that is still to be sent.
    async fn attempt(&mut self, caller: &Caller, method: &Method) -> Result<Option<Method>, Exception> {
        let (connection, ctx) = (self.connection.clone(), &caller.ctx);
        let topology = connection.topology(ctx);
        let response = match method {
            Method::QueueDeclare(declare) => self.declare_queue(ctx, declare).await?.into(),
            Method::QueueDelete(delete) => {
                QueueDeleteOk { message_count: count(topology.delete_queue(delete).await?) }.into()
            }
            Method::QueuePurge(purge) => {
                QueuePurgeOk { message_count: count(topology.purge_queue(&purge.queue).await?) }.into()
            }
            Method::QueueBind(QueueBind { queue, exchange: source, routing_key: key, arguments, .. }) => {
                let target = BindingTarget::Queue(queue);
                topology.bind(BindingSpec { source, target, key, arguments }).await?;
                Method::QueueBindOk
            }
            Method::QueueUnbind(QueueUnbind { queue, exchange: source, routing_key: key, arguments }) => {
                let target = BindingTarget::Queue(queue);
                topology.unbind(BindingSpec { source, target, key, arguments }).await?;
                Method::QueueUnbindOk
            }
            Method::ExchangeDeclare(declare) => {
                topology.declare_exchange(declare).await.map(|_| Method::ExchangeDeclareOk)?
            }
            Method::ExchangeDelete(delete) => {
                topology.delete_exchange(delete).await.map(|()| Method::ExchangeDeleteOk)?
            }
            Method::ExchangeBind(ExchangeBind {
                destination, source, routing_key: key, arguments, ..
            }) => {
                let target = BindingTarget::Exchange(destination);
                topology.bind(BindingSpec { source, target, key, arguments }).await?;
                Method::ExchangeBindOk
            }
            Method::ExchangeUnbind(ExchangeUnbind {
                destination,
                source,
                routing_key: key,
                arguments,
                ..
            }) => {
                let target = BindingTarget::Exchange(destination);
                topology.unbind(BindingSpec { source, target, key, arguments }).await?;
                Method::ExchangeUnbindOk
            }
            // Nobody would get the messages, but their deliveries would count.
            Method::BasicConsume(_) | Method::BasicGet(_) if connection.is_abandoned() => return Ok(None),
            Method::BasicConsume(consume) => {
                topology.note_name(&consume.queue);
                BasicConsumeOk { consumer_tag: self.consume(caller, consume).await? }.into()
            }
            Method::BasicGet(get) => {
                topology.note_name(&get.queue);
                return self.get(caller, get).await.map(|()| None);
            }
            Method::BasicCancel(cancel) => {
                if let Some(deliveries) = &mut self.deliveries {
                    deliveries.cancel(&cancel.consumer_tag, ctx.deadline).await?;
                }
                BasicCancelOk { consumer_tag: cancel.consumer_tag.clone() }.into()
            }
            Method::BasicRecover(recover) => {
                self.recover(recover.requeue)?;
                self.flush_settlements().await?;
                Method::BasicRecoverOk
            }
            Method::BasicRecoverAsync(recover) => return self.recover(recover.requeue).map(|()| None),
            Method::TxCommit => self.commit(ctx).await.map(|()| Method::TxCommitOk)?,
            other => self.configure(other)?,
        };
        Ok(Some(response))
    }

    /// Runs a method that changes only the channel, and returns its response.
    fn configure(&mut self, method: &Method) -> Result<Method, Exception> {
        match method {
            Method::BasicQos(qos) => self.set_prefetch(qos).map(|()| Method::BasicQosOk),
            Method::ConfirmSelect(_) if self.outcomes.mode == Mode::Transaction => {
                Err(precondition_failed("cannot switch from tx to confirm mode"))
            }
            Method::ConfirmSelect(_) => {
                self.outcomes.mode = Mode::Confirm;
                Ok(Method::ConfirmSelectOk)
            }
            Method::TxSelect => self.select_transaction().map(|()| Method::TxSelectOk),
            Method::TxRollback => self.take_transaction().map(|_| Method::TxRollbackOk),
            Method::ChannelFlow(flow) if flow.active => Ok(ChannelFlowOk { active: true }.into()),
            Method::ChannelFlow(_) => Err(Exception::new(ReplyCode::NotImplemented, "active=false")),
            Method::AccessRequest(_) => Ok(AccessRequestOk { ticket: 1 }.into()),
            Method::ChannelOpen => Err(Exception::new(ReplyCode::ChannelError, "second 'channel.open' seen")),
            other => {
                let text = format!("a client cannot send '{}' on an open channel", other.name());
                Err(Exception::new(ReplyCode::CommandInvalid, text))
            }
        }
    }

    async fn declare_queue(
        &mut self,
        ctx: &RequestContext,
        method: &QueueDeclare,
    ) -> Result<QueueDeclareOk, Exception> {
        // Spring looks for direct reply-to in this way.
        if method.queue == REPLY_TO {
            return Ok(QueueDeclareOk { queue: REPLY_TO.to_owned(), message_count: 0, consumer_count: 1 });
        }
        let (queue, state) = self.connection.topology(ctx).declare_queue(method).await?;
        self.last_queue.clone_from(&queue);
        Ok(QueueDeclareOk {
            queue,
            message_count: count(state.ready()),
            consumer_count: count(state.consumers),
        })
    }
}
