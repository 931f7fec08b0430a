//! Chooses, checks and describes the owner of any kind of route.

use tidemill_broker_base::{
    access::{Access, Owners, Permission, RequestContext, Resource, Stop, owner_name, permits},
    api::OwnerInfo,
};
use tidemill_meta_client::MetaTable;
use tidemill_routing::{Owner, Terms};

use super::{Catalog, flows::StoredFlows, route::OwnedRoute};

/// A caller in the form that its routes store.
pub struct NewOwner(Option<String>);

impl NewOwner {
    /// The owner of a route that the caller sets up on these terms. `None` if the caller is not a user.
    pub fn on(&self, terms: Terms) -> Option<String> {
        let owner = Owner::parse(self.0.as_deref()?);
        Some(Owner { terms: Some(terms), ..owner }.to_string())
    }
}

impl Catalog {
    /// The caller as the owner of what it sets up now.
    pub fn new_owner(&self, ctx: &RequestContext) -> NewOwner {
        NewOwner(self.access.owner_for(ctx))
    }

    /// The terms on which the caller would set the route up.
    pub fn route_terms(&self, ctx: &RequestContext, route: OwnedRoute<'_>) -> Terms {
        route.with_needs(&self.metadata.mirror().table(), |needs| ctx.terms(needs))
    }

    /// Whether the caller has the grants to set the route up.
    pub fn may_set_up(&self, ctx: &RequestContext, route: OwnedRoute<'_>) -> bool {
        route.with_needs(&self.metadata.mirror().table(), |needs| ctx.meets(needs))
    }

    /// Fails while the route is stopped. `table` is the mirror's.
    pub fn check_route(&self, table: &MetaTable, route: OwnedRoute<'_>) -> Result<(), Stop> {
        let owners = route.owner().and_then(|_| self.access.owners());
        owners.map_or(Ok(()), |owners| self.check_route_with(&owners, table, route))
    }

    /// As [`Self::check_route`], with these users.
    pub fn check_route_with(
        &self,
        owners: &Owners,
        table: &MetaTable,
        route: OwnedRoute<'_>,
    ) -> Result<(), Stop> {
        let Some(owner) = route.owner() else { return Ok(()) };
        let flows = StoredFlows::new(&self.metadata, table);
        route.with_needs(table, |needs| {
            owners.check(owner, needs, &mut |owner, user, side| {
                owners.reaches(owner, user, side, route.ends(table, side), &flows)
            })
        })?;
        route.other_topic(table).map_or(Ok(()), |topic| self.check_other_topic(owners, table, route, &topic))
    }

    /// Fails unless the route's owner exists and has the grants to set it up now.
    pub(crate) fn check_owner_grants(&self, route: OwnedRoute<'_>) -> Result<(), Stop> {
        let Some((owner, owners)) = route.owner().zip(self.access.owners()) else { return Ok(()) };
        route.with_needs(&self.metadata.mirror().table(), |needs| owners.check_grants(owner, needs))
    }

    /// Whether the route is stopped or has no owner. Only then does repeating its declaration take it over.
    pub fn is_vacant(&self, route: OwnedRoute<'_>) -> bool {
        let checked = self.check_route(&self.metadata.mirror().table(), route);
        self.lacks_working_owner(route.owner(), &checked)
    }

    /// As [`Self::is_vacant`], given the result of checking the owner. It does not ask the quorum.
    pub fn lacks_working_owner(&self, owner: Option<&str>, checked: &Result<(), Stop>) -> bool {
        checked.as_ref().is_err_and(|stop| *stop != Stop::Unknown)
            || Access::is_unowned(owner)
            || owner.zip(self.access.owners()).is_some_and(|(owner, owners)| owners.is_deleted(owner))
    }

    /// What the caller may know about an object's owner, given the result of checking it.
    pub fn describe_owner(
        &self,
        ctx: &RequestContext,
        owner: Option<&str>,
        checked: Result<(), Stop>,
    ) -> Option<OwnerInfo> {
        let owners = self.access.owners()?;
        // A route that a deletion has stopped still names its owner.
        let is_gone =
            |owner: &str| Access::is_unowned(Some(owner)) || (checked.is_ok() && owners.is_deleted(owner));
        let Some(owner) = owner.filter(|owner| !is_gone(owner)) else {
            return Some(OwnerInfo { unowned: true, ..OwnerInfo::default() });
        };
        let sees_user = ctx.is_owner(owner) || permits(ctx, Permission::Describe, Resource::Cluster);
        let why = |stop: Stop| match sees_user {
            true => stop.to_string(),
            false => "its owner lacks a grant or was deleted".to_owned(),
        };
        Some(OwnerInfo {
            user: sees_user.then(|| owner_name(owner).to_owned()),
            unowned: false,
            stopped: checked.err().filter(|stop| *stop != Stop::Unknown).map(why),
        })
    }
}
