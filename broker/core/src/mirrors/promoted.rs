//! Whether a client may have come from a mirror's source.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, Work, permits},
    error::RequestError,
};
use tidemill_types::mirror::{MirrorState, MirrorTopic};

use super::Mirrors;

impl Mirrors {
    /// Whether the caller may write to a promoted topic, even if its mirror was deleted since.
    ///
    /// # Errors
    /// The quorum is unavailable.
    pub fn writes_promoted_topic<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
            let table = self.read_table(ctx).await?;
            ctx.principal.charge_work(Work::Items(table.topics.len()));
            let is_writable = |copy: &MirrorTopic| {
                let name = self.metadata.live_topic_name(copy.topic);
                name.is_some_and(|name| permits(ctx, Permission::Write, Resource::Topic(&name)))
            };
            let mut promoted = table.topics.values().filter(|t| matches!(t.state, MirrorState::Promoted(_)));
            Ok(promoted.any(|copy| is_writable(copy)))
        })
    }
}
