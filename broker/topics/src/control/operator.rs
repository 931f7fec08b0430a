//! The Kubernetes operator's own commands: its epoch, its claims, and restarts that it announces.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    error::RequestError,
    limits::MAX_CONTROL_ITEMS,
};
use tidemill_types::{
    MemberId, MemberRole, OperatorEpoch,
    meta::{ClaimRelease, ControlAction, ControlAnswer, ControlQuery, ControlReply},
};

use super::Control;

impl Control {
    /// Starts a new operator epoch, which fences every earlier operator.
    ///
    /// # Errors
    /// The request itself carries a stale epoch, or the quorum is unavailable.
    pub fn acquire_operator_epoch<'a>(
        &'a self,
        ctx: &'a RequestContext,
        holder: String,
    ) -> BoxFuture<'a, Result<OperatorEpoch, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Manage, Resource::Cluster)?;
            let action = "acquire the operator epoch";
            match self.metadata.control(ctx, action, ControlAction::AcquireOperatorEpoch { holder }).await? {
                ControlReply::Epoch(epoch) => Ok(epoch),
                _ => Err(RequestError::unexpected_response(action)),
            }
        })
    }

    /// Returns the current operator epoch.
    ///
    /// # Errors
    /// The quorum is unavailable.
    pub fn operator_epoch<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<OperatorEpoch, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Cluster)?;
            let action = "read the operator epoch";
            match self.metadata.control_query(ctx, action, ControlQuery::Operator).await? {
                (ControlAnswer::Operator(epoch), _) => Ok(epoch),
                _ => Err(RequestError::unexpected_response(action)),
            }
        })
    }

    /// Releases claims on topics, and returns for each whether it was held.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, `STALE_OPERATOR_EPOCH`, or the quorum is unavailable.
    pub fn release_claims<'a>(
        &'a self,
        ctx: &'a RequestContext,
        claims: Vec<ClaimRelease>,
    ) -> BoxFuture<'a, Result<Vec<bool>, RequestError>> {
        Box::pin(async move {
            RequestError::check_count("claims", claims.len(), 1, MAX_CONTROL_ITEMS)?;
            for claim in &claims {
                authorize(ctx, Permission::Manage, Resource::Topic(claim.name.as_str()))?;
                if claim.uid.is_empty() {
                    return Err(RequestError::missing("claim_uid", "the uid that holds the claim"));
                }
            }
            let action = "release claims";
            match self.metadata.control(ctx, action, ControlAction::ReleaseClaims(claims)).await? {
                ControlReply::Released(released) => Ok(released),
                _ => Err(RequestError::unexpected_response(action)),
            }
        })
    }

    /// Announces that a bookie will restart, so that writers wait longer before they replace it (R28), or cancels that.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the member is not a bookie, `STALE_OPERATOR_EPOCH`, or the quorum is unavailable.
    pub fn announce_restart<'a>(
        &'a self,
        ctx: &'a RequestContext,
        member: MemberId,
        restarting: bool,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Manage, Resource::Cluster)?;
            if self.metadata.mirror().table().member(member).map(|m| m.role) != Some(MemberRole::Bookie) {
                return Err(RequestError::invalid("member", member, "the UUID of a registered bookie"));
            }
            let action = "announce a restart";
            match self
                .metadata
                .control(ctx, action, ControlAction::AnnounceRestart { member, restarting })
                .await?
            {
                ControlReply::Done => Ok(()),
                _ => Err(RequestError::unexpected_response(action)),
            }
        })
    }
}
