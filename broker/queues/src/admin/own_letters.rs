//! Lets requests reach a queue's own dead letters, and makes dead letters of chosen messages.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext},
    audit::Change,
    error::RequestError,
    names::group_name,
};
use tidemill_queue::SkipReason;
use tidemill_types::ErrorCode;

use super::{QueueAdmin, chosen::with_count};
use crate::{
    calls::requests::{Describe, GiveUpChosen},
    catalog::grants::{authorize_reader, authorize_sources},
};

impl QueueAdmin {
    /// The context and the name with which a request that needs `permission` on the queue `name` acts on its own dead letters.
    /// Use them for that one request.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, `PERMISSION_DENIED`, or `UNSUPPORTED` for a temporary queue.
    pub fn reach_own_letters<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        permission: Permission,
    ) -> BoxFuture<'a, Result<(RequestContext, String), RequestError>> {
        Box::pin(async move {
            ctx.require_queue(permission, name)?;
            let queue = self.catalog.current_definition(ctx, &group_name(name)?).await?;
            queue.check_stored("use the dead letters of")?;
            if permission == Permission::Read {
                authorize_reader(ctx, &queue)?;
            } else {
                authorize_sources(ctx, queue.name(), &queue.record.config)?;
                ctx.authorize_diversion(name)?;
            }
            let letters = self.catalog.open_own_letters(ctx, &self.admin, &queue).await?;
            Ok((RequestContext { reaches_own_letters: true, ..ctx.clone() }, letters.name().to_string()))
        })
    }

    /// How many dead letters the queue `name` keeps itself.
    ///
    /// # Errors
    /// `PERMISSION_DENIED`, or their coordinator or partition did not respond in time.
    pub fn count_own_letters<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Result<u64, RequestError>> {
        Box::pin(async move {
            ctx.require_queue(Permission::Describe, name)?;
            let Some(letters) = self.catalog.own_letters(&group_name(name)?) else { return Ok(0) };
            Ok(self.calls.call_queue(&ctx.elevated(), letters.name(), Describe).await?.messages())
        })
    }

    /// Gives the messages at `positions` up, as if a worker had rejected them. Returns one result for each position.
    ///
    /// # Errors
    /// As [`Self::delete_messages`], or `WRONG_STATE` if the queue would drop them.
    pub fn give_up_messages<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        positions: &'a [String],
    ) -> BoxFuture<'a, Result<Vec<Result<(), SkipReason>>, RequestError>> {
        Box::pin(async move {
            let (queue, positions) = self.admit_chosen(ctx, name, positions).await?;
            queue.check_owner(ctx)?;
            if !queue.options.keeps_given_up() {
                let why = format!(
                    "queue {name} drops what it gives up: set a dead-letter topic first, or delete the messages"
                );
                return Err(RequestError::new(ErrorCode::WrongState, why));
            }
            let audit =
                ctx.audit(Change::group("make dead letters", name).with_each("position", &positions)).await;
            let results = self.calls.call_queue(ctx, queue.name(), GiveUpChosen(positions)).await;
            audit.finish_with(results, |results, change| with_count(change, results)).await
        })
    }
}
