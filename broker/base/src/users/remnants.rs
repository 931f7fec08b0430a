//! Keeps the stopped routes of a user stopped when it is deleted, by storing its remnant first. A deletion also removes remnants
//! that no longer stop a route.

use std::{collections::BTreeSet, sync::Arc};

use futures::future::BoxFuture;
use tidemill_types::{ErrorCode, user::UserRecord};

use super::Users;
use crate::{
    access::{Owners, RequestContext, remnant_of, user_id},
    error::RequestError,
};

/// The most remnants that one deletion removes, so that they cannot delay it for long. It adds at most one.
const MAX_REMOVED: usize = 4;

/// The routes of the cluster, which a higher layer knows.
pub trait RouteOwners: Sync {
    /// The IDs of the owners who have a stopped route according to `owners`. It must include every route that was stored before
    /// the call.
    fn with_stopped_routes<'a>(
        &'a self,
        ctx: &'a RequestContext,
        owners: &'a Owners,
    ) -> BoxFuture<'a, Result<BTreeSet<String>, RequestError>>;
}

impl Users {
    /// Prepares the deletion of `user`. Returns false if a concurrent request has overtaken it.
    pub(super) async fn keep_routes_stopped(
        &self,
        ctx: &RequestContext,
        user: &UserRecord,
        routes: &dyn RouteOwners,
    ) -> Result<bool, RequestError> {
        match self.stopped_owners(ctx, routes).await {
            Ok(None) => return Ok(true),
            Ok(Some((owners, stopped))) => {
                self.remove_remnants(ctx, &owners, &stopped).await?;
                if !stopped.contains(&user_id(user)) {
                    return Ok(true);
                }
            }
            // A deletion revokes access, so it must also work while the routes are unknown, as during a rebuild.
            Err(error) => tracing::debug!(%error, "cannot check the user's routes, so its grants are kept"),
        }
        let mut remnant = remnant_of(user);
        let old = self.stored_user(ctx, &remnant.name).await?;
        remnant.version = old.as_ref().map_or(0, |old| old.version);
        match self.store_user(ctx, &remnant.name, old.as_ref(), Some(&remnant)).await {
            Err(error) if error.code() == ErrorCode::InvalidArgument => {
                let name = &user.name;
                let why = format!(
                    "cannot keep the routes of user \"{name}\" stopped: {error}; first remove those that \
                     `tidemill user routes {name} --stopped` lists, or delete another user"
                );
                Err(RequestError::new(ErrorCode::WrongState, why))
            }
            stored => stored,
        }
    }

    /// The current users, and the IDs of those with a stopped route. `None` while authentication is off.
    async fn stopped_owners(
        &self,
        ctx: &RequestContext,
        routes: &dyn RouteOwners,
    ) -> Result<Option<(Arc<Owners>, BTreeSet<String>)>, RequestError> {
        if self.access.owners().is_some() {
            self.access.refresh_users().await?;
        }
        let Some(owners) = self.access.owners() else { return Ok(None) };
        let stopped = routes.with_stopped_routes(ctx, &owners).await?;
        Ok(Some((owners, stopped)))
    }

    async fn remove_remnants(
        &self,
        ctx: &RequestContext,
        owners: &Owners,
        stopped: &BTreeSet<String>,
    ) -> Result<(), RequestError> {
        for name in owners.remnants_except(stopped).iter().take(MAX_REMOVED) {
            // The check of the routes says nothing about a remnant that was stored after it.
            if let Some(remnant) = self.stored_user(ctx, name).await?
                && remnant.version <= owners.version()
            {
                self.store_user(ctx, name, Some(&remnant), None).await?;
            }
        }
        Ok(())
    }
}
