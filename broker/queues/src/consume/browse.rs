//! Validates a request for a page of messages, and sends it to the queue's coordinator.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Patience, Permission, ReadTurn, RequestContext, Resource, Work, authorize},
    api::{BrowseQueueRequest, MessagePage, position::Position},
    error::RequestError,
    limits::MAX_CHOSEN_MESSAGES,
};

use super::Consumers;
use crate::{
    bounds::{DEFAULT_BYTES, MAX_BYTES, limit_or},
    calls::requests::Browse,
    catalog::grants::authorize_reader,
};

const DEFAULT_MESSAGES: u32 = 100;

impl Consumers {
    /// One page of the messages that are not settled, in any state. Nothing is leased or counted. A message that stays in the
    /// queue is on exactly one page, whatever happens to others in between.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, `QUOTA_EXCEEDED`, an invalid request, or the coordinator or a partition did not
    /// respond in time.
    pub fn browse_queue<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: BrowseQueueRequest,
    ) -> BoxFuture<'a, Result<MessagePage, RequestError>> {
        Box::pin(async move {
            ctx.require_queue(Permission::Read, &request.queue)?;
            let max_bytes = limit_or("max_bytes", request.max_bytes, DEFAULT_BYTES, MAX_BYTES as usize)?;
            let browse = Browse {
                from: request.from.as_deref().map(|from| Position::parse("from", from)).transpose()?,
                max_messages: limit_or(
                    "max_messages",
                    request.max_messages,
                    DEFAULT_MESSAGES,
                    MAX_CHOSEN_MESSAGES,
                )?,
                max_bytes: ctx.principal.read_limit(max_bytes),
            };
            let queue = self.catalog.find_queue(ctx, &request.queue).await?;
            authorize_reader(ctx, &queue)?;
            let _turn = ReadTurn::wait(ctx, Patience::Until(ctx.deadline)).await?;
            let page = self.calls.call_queue(ctx, queue.name(), browse).await?;
            // The queue may have got another topic since the request was authorized.
            for listed in &page.messages {
                authorize(ctx, Permission::Read, Resource::Topic(&listed.message.topic))?;
            }
            ctx.principal.charge_work(Work::Items(page.messages.len()));
            ctx.principal.charge_read(page.messages.iter().map(|m| m.message.body.len()).sum());
            Ok(page)
        })
    }
}
