//! `basic.publish`.

use bytes::Bytes;
use tidemill_amqp_wire::{Content, Exception, FRAME_MAX, Properties, ReplyCode, methods::BasicPublish};
use tidemill_broker_core::{
    RequestContext,
    api::exchanges::{PublishTarget, RoutedMessage},
};
use tidemill_types::user::{Permission, ResourceKind};

use super::{Channel, deliveries::Deliveries, outcomes::Mode};
use crate::{
    connection::Share,
    exceptions::{exception, exchange_exception, precondition_failed},
    message,
    names::{REPLY_TO, RESERVED_PREFIX},
};

impl Channel {
    /// Returns once the core has accepted the message, which is at once unless the publisher is blocked.
    pub(super) async fn publish(
        &mut self,
        ctx: &RequestContext,
        method: BasicPublish,
        mut content: Content,
        mut share: Share,
    ) -> Result<(), Exception> {
        self.outcomes.check()?;
        if method.immediate {
            return Err(Exception::new(ReplyCode::NotImplemented, "immediate=true"));
        }
        self.complete(&mut content.properties)?;
        self.publisher.set_told(self.outcomes.mode != Mode::Plain);
        if content.properties.correlation_id.is_some() && content.properties.reply_to.is_none() {
            self.publisher.note_reply();
        }
        if self.transaction.is_some() && content.body.len() <= FRAME_MAX as usize {
            // A transaction may stay open for long, and must not keep read buffers alive.
            content.body = Bytes::copy_from_slice(&content.body);
        }
        let message = message::encode(&self.connection.client.vhost, &method, &content)?;
        self.connection.topology(ctx).note_name(&method.exchange);
        if method.exchange.starts_with(RESERVED_PREFIX) {
            self.provide_exchange(ctx, &method.exchange, &message).await?;
        }
        if self.transaction.is_some() {
            return self.stage(ctx, message, Box::new((method, content)), share.bytes()).await;
        }
        let accepted = self.outcomes.alongside(self.publisher.publish(ctx, message)).await;
        accepted
            .map_err(|error| exchange_exception(&error, &self.connection.client.vhost, &method.exchange))?;
        share.accept();
        self.outcomes.expect_next(method.mandatory.then(|| Box::new((method, content))), Some(share));
        Ok(())
    }

    /// Checks the user that the message names, and fills in the address for a direct reply.
    fn complete(&self, properties: &mut Properties) -> Result<(), Exception> {
        let user = &self.connection.client.user;
        if let Some(claimed) = properties.user_id.as_deref().filter(|claimed| *claimed != user.as_bytes()) {
            let claimed = String::from_utf8_lossy(claimed);
            return Err(precondition_failed(format!(
                "user_id property set to '{claimed}' but authenticated user was '{user}'"
            )));
        }
        if properties.reply_to.as_deref() == Some(REPLY_TO.as_bytes()) {
            let queue = self.deliveries.as_ref().and_then(Deliveries::reply_queue);
            properties.reply_to =
                Some(queue.ok_or_else(|| precondition_failed("fast reply consumer does not exist"))?);
        }
        Ok(())
    }

    /// Stores a built-in exchange at its first use.
    async fn provide_exchange(
        &mut self,
        ctx: &RequestContext,
        name: &str,
        message: &RoutedMessage,
    ) -> Result<(), Exception> {
        let PublishTarget::Exchange(stored) = &message.target else { return Ok(()) };
        if self.connection.broker.exchanges().find_exchange(ctx, stored).is_some() {
            return Ok(());
        }
        ctx.require(Permission::Write, ResourceKind::Exchange, stored).map_err(|error| exception(&error))?;
        self.outcomes.alongside(self.connection.topology(ctx).provide_exchange(name)).await
    }
}
