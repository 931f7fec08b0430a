//! Tells which routes of a user are stopped, and which ones a change of the user would stop or restart.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Owners, Permission, RequestContext, Resource, Stop, authorize, owner_name, remnant_of},
    api::UserChange,
    error::RequestError,
    users::RouteOwners,
};
use tidemill_proto::v1::{self, RouteSummary};
use tidemill_routing::Owner;
use tidemill_types::user::{Grant, Quotas, Secret, UserCredentials, UserName, UserRecord};

use super::{Exchanges, stopped::add_route};

/// Only its grants matter: a new user owns no route, but all users inherit from a new user `*`.
fn new_user(name: &UserName, grants: Vec<Grant>) -> UserRecord {
    UserRecord {
        name: name.clone(),
        version: 0,
        identities: Vec::new(),
        grants,
        quotas: Quotas::default(),
        credential: UserCredentials::None,
        signing_key: Secret([0; 32]),
        claim: None,
    }
}

fn apply(change: UserChange, name: &UserName, users: &mut Vec<UserRecord>) {
    match (change, users.iter().position(|user| user.name == *name)) {
        (UserChange::Grants(grants), Some(at)) => users[at].grants = grants,
        (UserChange::Grants(grants), None) => users.push(new_user(name, grants)),
        // A user without stopped routes leaves no remnant, which has the same effect.
        (UserChange::Deletion, Some(at)) => users[at] = remnant_of(&users[at]),
        (UserChange::Deletion, None) => {}
    }
}

impl RouteOwners for Exchanges {
    fn with_stopped_routes<'a>(
        &'a self,
        ctx: &'a RequestContext,
        owners: &'a Owners,
    ) -> BoxFuture<'a, Result<BTreeSet<String>, RequestError>> {
        Box::pin(async move {
            self.metadata.refresh_metadata(ctx).await?;
            let revision = self.metadata.mirror().table().last_change();
            owners.forget_older_answers(revision);
            let mut ids = BTreeSet::new();
            self.visit_routes(&mut |table, route| {
                // A route that is stopped because its owner was deleted needs no remnant.
                if let Err(Stop::Lacks { .. } | Stop::Lacked { .. } | Stop::Unknown) =
                    self.catalog.check_route_with(owners, table, route)
                {
                    ids.extend(route.owner().and_then(|owner| Owner::parse(owner).id).map(str::to_owned));
                }
            })
            .await;
            Ok(ids)
        })
    }
}

impl Exchanges {
    /// The routes that `change` would stop and restart. Without a change, the user's routes that are stopped now. The user `*`
    /// stands for all users. It changes nothing.
    ///
    /// # Errors
    /// The caller may not describe the cluster, or the quorum is unavailable.
    pub fn check_routes<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a UserName,
        change: Option<UserChange>,
    ) -> BoxFuture<'a, Result<v1::CheckRoutesResponse, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::User(name.as_str()))?;
            let [mut stopped, mut restarted] = match change {
                _ if self.catalog.access().owners().is_none() => Default::default(),
                Some(change) => self.effect_of(ctx, name, change).await?,
                None => [self.stopped_now(ctx, name).await?, RouteSummary::default()],
            };
            let kinds = [Resource::Topic(""), Resource::Group(""), Resource::Exchange("")];
            if !kinds.into_iter().all(|kind| ctx.may_describe_all(kind)) {
                stopped.examples.clear();
                restarted.examples.clear();
            }
            Ok(v1::CheckRoutesResponse { stopped: Some(stopped), restarted: Some(restarted) })
        })
    }

    /// The answer for all users is exact, because clients compare it before and after a change of a route.
    async fn stopped_now(&self, ctx: &RequestContext, name: &UserName) -> Result<RouteSummary, RequestError> {
        self.catalog.access().refresh_users().await?;
        Ok(if name.is_everyone() {
            self.metadata.refresh_metadata(ctx).await?;
            self.exact_stopped_routes().await.all.clone()
        } else {
            self.stopped_routes().await.by_user.get(name.as_str()).cloned().unwrap_or_default()
        })
    }

    /// The routes that stop, and those that restart.
    async fn effect_of(
        &self,
        ctx: &RequestContext,
        name: &UserName,
        change: UserChange,
    ) -> Result<[RouteSummary; 2], RequestError> {
        self.metadata.refresh_metadata(ctx).await?;
        let [before, after] = self.catalog.access().owners_around(|users| apply(change, name, users)).await?;
        let (mut stopped, mut restarted) = (RouteSummary::default(), RouteSummary::default());
        self.visit_routes(&mut |table, route| {
            if !name.is_everyone() && route.owner().map(owner_name) != Some(name.as_str()) {
                return;
            }
            let stop = |owners| {
                self.catalog
                    .check_route_with(owners, table, route)
                    .err()
                    .filter(|stop| *stop != Stop::Unknown)
            };
            match (stop(&before), stop(&after)) {
                (None, Some(stop)) => add_route(&mut stopped, route, &stop),
                (Some(stop), None) => add_route(&mut restarted, route, &stop),
                _ => {}
            }
        })
        .await;
        Ok([stopped, restarted])
    }
}
