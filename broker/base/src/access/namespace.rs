//! Grants on every name of a namespace, including the names that do not exist yet.

use tidemill_routing::prefix_of;
use tidemill_types::user::ResourceKind;

use super::{Permission, RequestContext, principal::Kind};
use crate::error::RequestError;

impl RequestContext {
    /// The names that stand for the namespace with this prefix: one that only a grant on all of it matches, and one for each of
    /// the caller's denials in it.
    fn names_for(&self, kind: ResourceKind, prefix: &str) -> Vec<String> {
        let mut names = vec![format!("{prefix}*")];
        if let Kind::User(caller) = &self.principal.0 {
            let user = caller.account.record();
            let denials = user.grants.iter().filter(|grant| grant.is_denial() && grant.kind == kind);
            names.extend(
                denials.map(|grant| grant.pattern.text().to_owned()).filter(|name| prefix_of(name) == prefix),
            );
        }
        names
    }

    /// As [`Self::require`], for all names in the namespace with this prefix.
    pub fn require_all(
        &self,
        permission: Permission,
        kind: ResourceKind,
        prefix: &str,
    ) -> Result<(), RequestError> {
        self.names_for(kind, prefix).iter().try_for_each(|name| self.require(permission, kind, name))
    }

    /// As [`Self::permits`], for all names in the namespace with this prefix.
    pub fn permits_all(&self, permission: Permission, kind: ResourceKind, prefix: &str) -> bool {
        self.names_for(kind, prefix).iter().all(|name| self.permits(permission, kind, name))
    }

    /// Whether [`Self::require_namespace`] would accept an authenticated caller. Nothing is audited.
    pub fn permits_any(&self, prefix: &str) -> bool {
        let Kind::User(caller) = &self.principal.0 else { return true };
        let user = caller.account.record();
        user.credential.rabbitmq().is_some_and(|access| access.hosts.contains_key(prefix))
            || user.grants.iter().any(|grant| super::authorize::reaches_namespace(grant, prefix))
    }
}
