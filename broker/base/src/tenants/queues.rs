//! The queue limit where the quorum cannot check it alone. A queue with a generated name needs no grant and is only in the
//! memory of one broker, so it counts for the tenants of the user who declares it.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_types::{
    SessionId,
    meta::{ControlAnswer, ControlQuery},
    tenant::TenantStatus,
};

use super::Tenants;
use crate::{access::RequestContext, error::RequestError};

const READ: &str = "read the tenants";

/// Counts one queue with a generated name until it is dropped.
pub struct QueueSlot {
    tenants: Arc<Tenants>,
    names: Vec<String>,
}

impl Drop for QueueSlot {
    fn drop(&mut self) {
        let mut generated = self.tenants.generated.lock();
        for name in &self.names {
            if let Some(count) = generated.get_mut(name) {
                *count = count.saturating_sub(1);
            }
        }
        generated.retain(|_, count| *count > 0);
    }
}

/// The queues of a tenant without the generated ones that the broker with `session` has reported.
fn queues_elsewhere(status: &TenantStatus, session: SessionId) -> u64 {
    let own =
        status.generated.iter().find(|(reporter, _)| *reporter == session).map_or(0, |(_, count)| *count);
    status.usage.queues.saturating_sub(own)
}

impl Tenants {
    /// Counts a queue with a generated name that the caller declares on this broker. `None` if the caller has no tenant.
    pub fn count_generated<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        session: SessionId,
    ) -> BoxFuture<'a, Result<Option<QueueSlot>, RequestError>> {
        Box::pin(async move {
            let (all, mut own) = (self.all(), Vec::new());
            for status in all.iter() {
                if !(ctx.principal.is_user() && status.tenant.has_user(ctx.principal.login_name())) {
                    continue;
                }
                if status.tenant.limits.queues.is_none() {
                    own.push(status.clone());
                    continue;
                }
                let query = ControlQuery::Tenants(Some(status.tenant.name.clone()));
                match self.metadata.control_query(ctx, READ, query).await? {
                    (ControlAnswer::Tenants(current), _) => own.extend(current),
                    _ => return Err(RequestError::unexpected_response(READ)),
                }
            }
            if own.is_empty() { Ok(None) } else { self.take_slot(&own, session).map(Some) }
        })
    }

    fn take_slot(
        self: &Arc<Self>,
        own: &[TenantStatus],
        session: SessionId,
    ) -> Result<QueueSlot, RequestError> {
        let mut generated = self.generated.lock();
        for status in own {
            let here = generated.get(&status.tenant.name).copied().unwrap_or(0);
            if let Some(why) = status.tenant.refuses_queues(queues_elsewhere(status, session) + here, 1) {
                return Err(RequestError::tenant_limit("create a temporary queue", &why));
            }
        }
        let names: Vec<String> = own.iter().map(|status| status.tenant.name.clone()).collect();
        for name in &names {
            *generated.entry(name.clone()).or_default() += 1;
        }
        Ok(QueueSlot { tenants: self.clone(), names })
    }
}
