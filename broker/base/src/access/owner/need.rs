//! The grants that it takes to set a route up, and which of them a user has.

use tidemill_routing::{Basis, Terms};
use tidemill_types::user::{Grant, ResourceKind};

use crate::access::{Permission, Resource, known_user::KnownUser};

/// One of these permissions on a resource. The first is the access that a route gives, and the others can stand in for it.
#[derive(Clone, Copy, Debug)]
pub struct Need<'a>(pub &'static [Permission], pub Resource<'a>);

impl<'a> Need<'a> {
    /// The grant to read `resource`.
    pub fn read(resource: Resource<'a>) -> Self {
        Self(&[Permission::Read], resource)
    }

    /// The grant to write `resource`.
    pub fn write(resource: Resource<'a>) -> Self {
        Self(&[Permission::Write], resource)
    }

    /// Either the grant to write `resource`, or the grant to manage it.
    pub fn write_or_manage(resource: Resource<'a>) -> Self {
        Self(&[Permission::Write, Permission::Manage], resource)
    }

    /// The need without the permissions that can stand in.
    fn strict(self) -> Self {
        Self(self.0.get(..1).unwrap_or_default(), self.1)
    }

    /// Managing a resource does not stand in for a use of it that is denied.
    fn is_denied(self, user: &KnownUser) -> bool {
        let mut uses = self.0.iter().filter(|permission| permission.basic() != Permission::Manage);
        uses.any(|permission| self.1.denial(user, *permission).is_some())
    }

    /// Whether it is for the destination of a binding, which RabbitMQ's `write` allows.
    fn is_rabbitmq_destination(self, user: &KnownUser) -> bool {
        self.0 == Self::write_or_manage(self.1).0
            && user.credential.rabbitmq().is_some_and(|access| access.binds_to(user, self.1.in_grants().1))
    }

    pub(super) fn is_met(self, user: &KnownUser) -> bool {
        let Self(permissions, resource) = self;
        let is_held = |permission: &Permission| {
            resource.is_granted(user, *permission)
                || (resource.is_generated_queue() && resource.denial(user, *permission).is_none())
        };
        (permissions.iter().any(is_held) || self.is_rabbitmq_destination(user)) && !self.is_denied(user)
    }

    fn is_met_by_rabbitmq(self, user: &KnownUser) -> bool {
        let Some(access) = user.credential.rabbitmq() else { return false };
        let (kind, name) = self.1.in_grants();
        self.0.iter().any(|permission| access.allows(user, *permission, kind, name))
            || self.is_rabbitmq_destination(user)
    }

    /// A grant on the cluster does not count, because RabbitMQ's tags become such grants.
    fn is_named_in_grants(self, user: &KnownUser) -> bool {
        let (kind, name) = self.1.in_grants();
        let allows = |grant: &Grant| self.0.first().is_some_and(|access| grant.allows(*access, kind, name));
        user.grants.iter().any(|grant| grant.kind != ResourceKind::Cluster && allows(grant))
    }

    /// Whether a user who met it on this basis has lost the access since.
    pub(super) fn is_lost(self, basis: Basis, user: &KnownUser) -> bool {
        match basis {
            Basis::Grant => !self.strict().is_met(user),
            Basis::Manage => !self.is_met(user),
            Basis::RabbitMq => self.is_denied(user),
        }
    }

    /// The grant that an error names.
    pub(super) fn grant(self) -> String {
        format!("{}:{}", self.0.first().map_or("", |permission| permission.as_str()), self.1.label())
    }
}

/// Everything that it takes to set one route up.
#[derive(Clone, Copy, Debug, Default)]
pub struct Needs<'a> {
    /// For taking messages from its sources.
    pub sources: &'a [Need<'a>],
    /// For adding messages to its destinations.
    pub destinations: &'a [Need<'a>],
    /// For changing the object that stores it.
    pub others: &'a [Need<'a>],
}

fn basis(needs: &[Need<'_>], user: &KnownUser) -> Basis {
    if needs.iter().all(|need| need.is_met_by_rabbitmq(user))
        && !needs.iter().all(|need| need.is_named_in_grants(user))
    {
        Basis::RabbitMq
    } else if needs.iter().all(|need| need.strict().is_met(user)) {
        Basis::Grant
    } else {
        Basis::Manage
    }
}

impl<'a> Needs<'a> {
    /// The first that keeps the user from setting the route up.
    pub(super) fn unmet(self, user: &KnownUser) -> Option<Need<'a>> {
        self.sources
            .iter()
            .chain(self.destinations)
            .chain(self.others)
            .copied()
            .find(|need| !need.is_met(user))
    }

    /// Whether the user could read the sources and write to the destinations without the route.
    pub(super) fn are_held(self, user: &KnownUser) -> bool {
        self.sources.iter().chain(self.destinations).all(|need| need.strict().is_met(user))
    }

    /// The terms on which the user would set the route up.
    pub(super) fn terms(self, user: &KnownUser) -> Terms {
        Terms { source: basis(self.sources, user), destination: basis(self.destinations, user) }
    }
}
