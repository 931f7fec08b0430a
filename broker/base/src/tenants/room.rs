//! Predicts the quorum's decision on new partitions and queues, for dry runs and for requests that create several things.

use futures::future::BoxFuture;
use tidemill_types::tenant::TenantStatus;

use super::Tenants;
use crate::{
    access::{Permission, RequestContext, Resource, authorize, permits},
    error::RequestError,
};

/// What a request would add under one name.
#[derive(Clone, Copy, Debug)]
pub struct Addition<'a> {
    /// The name of the topic or queue.
    pub name: &'a str,
    /// New partitions of the topic with this name.
    pub partitions: u32,
    /// Whether there would be a new queue with this name.
    pub is_queue: bool,
}

/// Why the tenant cannot get all of `additions`.
fn refusal(status: &TenantStatus, additions: &[Addition<'_>]) -> Option<String> {
    let (tenant, used) = (&status.tenant, status.usage);
    let (mut queues, mut partitions) = (0, 0);
    for addition in additions {
        queues += u64::from(addition.is_queue && tenant.has_queue(addition.name));
        if tenant.has_topic(addition.name) {
            partitions += u64::from(addition.partitions);
        }
    }
    tenant
        .refuses_queues(used.queues, queues)
        .or_else(|| tenant.refuses_partitions(used.partitions, partitions))
}

impl Tenants {
    /// Checks that a new or existing topic could get `more` partitions now. It changes nothing.
    ///
    /// # Errors
    /// `WRONG_STATE` with `TENANT_LIMIT`, or the request is not authorized, or the quorum is unavailable.
    pub fn validate_partitions<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: &'a str,
        more: u32,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            if !permits(ctx, Permission::Create, Resource::Topic(topic)) {
                authorize(ctx, Permission::Alter, Resource::Topic(topic))?;
            }
            self.metadata.check_memory_for_partitions("partitions", more.into())?;
            let addition = Addition { name: topic, partitions: more, is_queue: false };
            self.check_room(ctx, &format!("add partitions to topic {topic}"), &[addition]).await
        })
    }

    /// Fails if the quorum would now refuse one of `additions`. `action` names the request in the error.
    pub fn check_room<'a>(
        &'a self,
        ctx: &'a RequestContext,
        action: &'a str,
        additions: &'a [Addition<'a>],
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            // In this order, because a read clears the first only after it has changed the second.
            if !self.is_stale() && self.all().is_empty() {
                return Ok(());
            }
            let all = self.current(ctx).await?;
            let why = all.iter().find_map(|status| refusal(status, additions));
            why.map_or(Ok(()), |why| Err(RequestError::tenant_limit(action, &why)))
        })
    }
}
