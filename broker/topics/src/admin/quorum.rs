//! The members of the metadata quorum, and its feature level.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::QuorumStatus,
    audit::{Change, Outcome},
    error::{RequestError, quoted},
    metadata::await_decision,
};
use tidemill_meta_client::{FeatureLevel, MemberChange};

use super::Admin;

/// The longest `host:port`, in bytes.
const MAX_ADDRESS: usize = 262;

impl Admin {
    /// Asks every member of the quorum for its status.
    ///
    /// # Errors
    /// `DEADLINE_EXCEEDED`.
    pub fn quorum_status<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<QuorumStatus, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Cluster)?;
            let members = ctx.deadline.bound(self.metadata.client().status_of_all()).await?;
            let mut members: Vec<_> =
                members.into_iter().map(|(address, status)| (address, status.ok())).collect();
            members.sort_by(|a, b| a.0.cmp(&b.0));
            let newest = members.iter().filter_map(|(_, s)| s.as_ref()).max_by_key(|s| (s.term, s.applied));
            let voters = newest.map(|s| s.voters.iter().map(|v| v.node).collect()).unwrap_or_default();
            Ok(QuorumStatus { members, voters })
        })
    }

    /// Adds a member to the quorum, removes one, or changes the address of one.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, `STALE_OPERATOR_EPOCH`, or the quorum rejects the change.
    pub fn change_quorum<'a>(
        &'a self,
        ctx: &'a RequestContext,
        change: &'a MemberChange,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            if let MemberChange::Add(address) | MemberChange::Readdress { address, .. } = change {
                let valid = address
                    .rsplit_once(':')
                    .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok());
                if !valid || address.len() > MAX_ADDRESS {
                    return Err(RequestError::invalid("address", quoted(address), "host:port"));
                }
            }
            self.metadata.admit_admin(ctx, Permission::Manage, Resource::Cluster).await?;
            let audit = ctx
                .audit(match change {
                    MemberChange::Add(address) => {
                        Change::cluster("add quorum member").with("address", address)
                    }
                    MemberChange::Remove(node) => Change::cluster("remove quorum member").with("node", node),
                    MemberChange::Readdress { node, address } => {
                        Change::cluster("readdress quorum member").with("node", node).with("address", address)
                    }
                })
                .await;
            audit
                .finish(
                    await_decision(ctx, "change the quorum", self.metadata.client().change_members(change))
                        .await,
                )
                .await
        })
    }

    /// Returns the cluster's feature level, and the highest one that all voters, live brokers and live bookies support.
    ///
    /// # Errors
    /// The quorum is unavailable.
    pub fn feature_level<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<FeatureLevel, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Cluster)?;
            let level = ctx.deadline.bound(self.metadata.client().raise_feature_level(0, true)).await?;
            level.map_err(|e| RequestError::quorum("read the feature level", &e))
        })
    }

    /// Raises the feature level to `level`, or to the highest possible one if that is 0. This cannot be undone.
    ///
    /// # Errors
    /// A member does not support the level, `STALE_OPERATOR_EPOCH`, or the quorum is unavailable.
    pub fn raise_feature_level<'a>(
        &'a self,
        ctx: &'a RequestContext,
        level: u32,
    ) -> BoxFuture<'a, Result<FeatureLevel, RequestError>> {
        Box::pin(async move {
            self.metadata.admit_admin(ctx, Permission::Manage, Resource::Cluster).await?;
            let old = self.metadata.feature_level(&ctx.elevated()).await?;
            let audit = ctx
                .audit(
                    Change::cluster("raise feature level")
                        .with_some("requested", (level > 0).then_some(level)),
                )
                .await;
            let sent = self.metadata.client().raise_feature_level(level, false);
            audit
                .finish_each(await_decision(ctx, "raise the feature level", sent).await, |new, _, change| {
                    *change = change.clone().with_move("level", Some(old.into()), Some(new.level.into()));
                    Outcome::changed_if(new.level != old)
                })
                .await
        })
    }
}
