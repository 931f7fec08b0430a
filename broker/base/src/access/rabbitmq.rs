//! The checks in which RabbitMQ's permissions differ from grants. `KnownUser::allows` decides everything else.

use tidemill_types::user::{ResourceKind, is_allowed, rabbitmq::RabbitAccess};

use super::{
    Permission, RequestContext, Resource, authorize, authorize_or_manage, deny, known_user::KnownUser,
    principal::Kind, require_caller,
};
use crate::error::RequestError;

impl RequestContext {
    /// Asks the caller's permissions from RabbitMQ, unless it has none, or a grant gives it one of `permissions` on `resource`.
    fn ask_rabbitmq(
        &self,
        permissions: &[Permission],
        resource: Resource<'_>,
        question: &dyn Fn(&RabbitAccess, &KnownUser) -> bool,
    ) -> Option<bool> {
        let Kind::User(caller) = &self.principal.0 else { return None };
        let (user, (kind, name)) = (caller.account.record(), resource.in_grants());
        let access = user.credential.rabbitmq()?;
        let is_granted =
            permissions.iter().any(|permission| is_allowed(&user.grants, *permission, kind, name));
        (!is_granted && !resource.is_generated_queue()).then(|| question(access, &user))
    }

    /// Whether the caller has RabbitMQ's `configure` on the resource instead of `manage`. That does not let it move messages.
    pub(super) fn only_configures(&self, resource: Resource<'_>) -> bool {
        let (kind, name) = resource.in_grants();
        self.ask_rabbitmq(&[Permission::Manage], resource, &|access, user| {
            access.allows(user, Permission::Manage, kind, name)
        }) == Some(true)
    }

    /// Checks that a caller who manages a queue may also send its messages elsewhere.
    pub fn authorize_diversion(&self, queue: &str) -> Result<(), RequestError> {
        let group = Resource::Group(queue);
        if self.only_configures(group) { authorize(self, Permission::Read, group) } else { Ok(()) }
    }

    /// Checks that a topic or an exchange may be the destination of the caller's binding.
    pub fn authorize_destination(&self, resource: Resource<'_>) -> Result<(), RequestError> {
        let (kind, name) = resource.in_grants();
        require_caller(self)?;
        match self.ask_rabbitmq(&[Permission::Write, Permission::Manage], resource, &|access, user| {
            access.binds_to(user, name)
        }) {
            None => authorize_or_manage(self, Permission::Write, resource),
            Some(true) => self.require_not_denied(Permission::Write, resource),
            Some(false) => Err(deny(self, Permission::Write, kind, "the destination of this binding")),
        }
    }

    /// Checks that the caller may bind `source` to `destination` if that is a generated name, which needs no grant.
    pub fn authorize_generated_destination(
        &self,
        source: &str,
        destination: &str,
    ) -> Result<(), RequestError> {
        let is_refused = |access: &RabbitAccess, user: &KnownUser| {
            Resource::Group(destination).is_generated_queue() && !access.uses_generated_queues(user, source)
        };
        if self.ask_rabbitmq(&[Permission::Read], Resource::Exchange(source), &is_refused) == Some(true) {
            return Err(deny(self, Permission::Read, ResourceKind::Exchange, "queues named amq.gen-*"));
        }
        Ok(())
    }

    /// What to append to a denial if a permission from RabbitMQ has not allowed the request although its expression may match.
    pub(crate) fn refusal_reason(&self, permission: Permission, resource: Resource<'_>) -> String {
        let Kind::User(caller) = &self.principal.0 else { return String::new() };
        let (kind, name) = resource.in_grants();
        let reason = caller.account.record().explain_refusal(permission, kind, name);
        reason.map(|why| format!(": {why}")).unwrap_or_default()
    }

    /// Whether the caller may change users. Nothing is audited.
    #[must_use]
    pub fn may_change_users(&self) -> bool {
        super::permits(self, Permission::Alter, Resource::User("*"))
    }

    /// The caller's tags, if it is a user from RabbitMQ.
    #[must_use]
    pub fn rabbitmq_tags(&self) -> Option<Vec<String>> {
        let Kind::User(caller) = &self.principal.0 else { return None };
        caller.account.record().credential.rabbitmq().map(|access| access.tags.clone())
    }

    /// Checks that a user from RabbitMQ has a tag for the management API, or may describe the cluster.
    ///
    /// # Errors
    /// `PERMISSION_DENIED`.
    pub fn require_management_tag(&self) -> Result<(), RequestError> {
        if self
            .ask_rabbitmq(&[Permission::Describe], Resource::Cluster, &|access, _| access.uses_management())
            == Some(false)
        {
            let what = "the management API, or the tag management";
            return Err(deny(self, Permission::Describe, ResourceKind::Cluster, what));
        }
        Ok(())
    }
}
