//! Authorization of topics that a request or a response names by id.

use std::collections::BTreeSet;

use tidemill_types::{PartitionId, TopicId, user::ResourceKind};

use super::Metadata;
use crate::{
    access::{Permission, RequestContext, Resource, authorize, deny, may_describe, permits, require_caller},
    error::RequestError,
};

impl Metadata {
    /// Checks `read` on the topic of each partition. A denial names only a topic that the caller may describe.
    pub fn authorize_partitions(
        &self,
        ctx: &RequestContext,
        partitions: impl Iterator<Item = PartitionId>,
    ) -> Result<(), RequestError> {
        require_caller(ctx)?;
        if ctx.is_unrestricted(ResourceKind::Topic) {
            return Ok(());
        }
        let is_known = |name: &String| {
            may_describe(ctx, Resource::Topic(name)) || permits(ctx, Permission::Read, Resource::Topic(name))
        };
        for id in partitions.map(|p| p.topic).collect::<BTreeSet<_>>() {
            let Some(name) = self.topic_name_of(id).filter(is_known) else {
                return Err(deny(
                    ctx,
                    Permission::Read,
                    ResourceKind::Topic,
                    &format!("the topic with id {id}"),
                ));
            };
            authorize(ctx, Permission::Read, Resource::Topic(&name))?;
        }
        Ok(())
    }

    /// Whether a response may mention the topic. A purged topic has no name to reveal.
    pub fn shows_topic(&self, ctx: &RequestContext, id: TopicId) -> bool {
        !ctx.principal.is_user()
            || self.topic_name_of(id).is_none_or(|name| may_describe(ctx, Resource::Topic(&name)))
    }
}
