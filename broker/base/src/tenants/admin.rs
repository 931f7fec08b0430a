//! Creates, changes, lists and deletes tenants.

use futures::future::BoxFuture;
use tidemill_types::{
    meta::ControlAction,
    tenant::{Tenant, TenantChange, TenantStatus},
};

use super::Tenants;
use crate::{
    access::{Permission, RequestContext, Resource, authorize},
    audit,
    error::{RequestError, quoted},
};

impl Tenants {
    /// Creates or replaces a tenant. A tenant that exceeds the new limits keeps what it has.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`.
    pub fn apply_tenant<'a>(
        &'a self,
        ctx: &'a RequestContext,
        tenant: Tenant,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Manage, Resource::Cluster)?;
            tenant.check()?;
            let action = format!("apply tenant {}", tenant.name);
            let (all, new) = (self.current(&ctx.elevated()).await?, tenant.clone().normalised());
            let old = all.iter().map(|status| &status.tenant).find(|old| old.name == new.name);
            let audit = ctx.audit(audit::users::tenant(&new.name, old, Some(&new))).await;
            let stored = self.change(ctx, &action, TenantChange::Put(Box::new(tenant))).await;
            audit.finish_if(stored, |()| old != Some(&new)).await
        })
    }

    /// Deletes a tenant, and keeps its topics and queues. Returns whether it existed.
    ///
    /// # Errors
    /// The request is not authorized, or the quorum is unavailable.
    pub fn delete_tenant<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Manage, Resource::Cluster)?;
            let all = self.current(ctx).await?;
            let Some(old) = all.iter().find(|status| status.tenant.name == name) else { return Ok(false) };
            let audit = ctx.audit(audit::users::tenant(name, Some(&old.tenant), None)).await;
            let action = format!("delete tenant {}", quoted(name));
            audit
                .finish(self.change(ctx, &action, TenantChange::Delete(name.to_owned())).await)
                .await
                .map(|()| true)
        })
    }

    /// All tenants in order of name, with what they use.
    ///
    /// # Errors
    /// The request is not authorized, or the quorum is unavailable.
    pub fn list_tenants<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<Vec<TenantStatus>, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Cluster)?;
            Ok(self.current(ctx).await?.to_vec())
        })
    }

    async fn change(
        &self,
        ctx: &RequestContext,
        action: &str,
        change: TenantChange,
    ) -> Result<(), RequestError> {
        self.metadata.control(ctx, action, ControlAction::ChangeTenants(change)).await?;
        // The client's next request to this broker should see the change.
        if let Err(error) = self.current(ctx).await {
            tracing::debug!(%error, "a changed tenant takes effect with the next read");
        }
        Ok(())
    }
}
