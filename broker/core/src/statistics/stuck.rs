//! The groups and queues whose applications are stuck.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{RequestContext, Resource, may_describe, require_caller},
    api::{MissingBroker, StuckApplication},
    error::RequestError,
};

use super::{Statistics, report::AskStuck};

type Reported = (Vec<StuckApplication>, Vec<MissingBroker>);

impl Statistics {
    /// The stuck groups and queues that the caller may describe, the longest stall first. A group's figures are up to 15 seconds
    /// old. Also returns the brokers whose applications are unknown, because they do not respond.
    ///
    /// # Errors
    /// The request is not authenticated.
    pub fn stuck_applications<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<Reported, RequestError>> {
        Box::pin(async move {
            require_caller(ctx)?;
            let (mut all, mut missing) = (self.own_stuck(), Vec::new());
            let (brokers, responses) = self.ask_others(ctx.deadline, AskStuck).await;
            for (name, response) in brokers.into_iter().zip(responses) {
                match response {
                    Ok(stuck) => all.extend(stuck),
                    Err(error) => missing.push(MissingBroker { name, reason: error.to_string() }),
                }
            }
            all.retain(|stuck| may_describe(ctx, Resource::Group(&stuck.name)));
            // Two brokers can report a group after its coordinator has moved.
            all.sort_by(|a, b| a.name.cmp(&b.name));
            all.dedup_by(|a, b| a.name == b.name);
            all.sort_by_key(|stuck| std::cmp::Reverse(stuck.stalled_ms));
            Ok((all, missing))
        })
    }

    pub(super) fn own_stuck(&self) -> Vec<StuckApplication> {
        let mut all = self.groups.stuck();
        all.extend(self.node.metrics().queues.series.stuck(self.node.now_ms()));
        all
    }
}
